// Applications need not import these types, but the compiler names them in the declarations that it infers.

export type { RequiredTimers } from '../machine/definition.ts'
export type { ReplicaView } from './defined/workload.ts'
export type { CallKind, KvWorkloadOptions } from './workload/kv.ts'
