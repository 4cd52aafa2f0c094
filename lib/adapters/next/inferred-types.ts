// Applications need not import these types, but the compiler names them in the declarations that it infers.
export type { AnyStore } from '../any-store.ts'
export type { CachedResponse, ResponseEntry } from './interfaces.ts'
export type { RevalidationDurations } from './revalidated-tags.ts'
