// Applications need not import these types, but the compiler names them in the declarations that it infers.
export type { AnyStore } from './any-store.ts'
