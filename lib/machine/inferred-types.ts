// Applications need not import these types, but the compiler names them in the declarations that it infers.

export type { Applied } from '../client/machine/json-client.ts'
export type { RequiredTimers, ResultRules, TimerRules } from './definition.ts'
export type { MemoryNames, MemoryStructures } from './memory-index.ts'
