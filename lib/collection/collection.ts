// Entry point `stretto/collection`: namespaces with indexes. Programs that do not import it contain none of its code.
export type { CollectionIndex, UniqueIndex } from './collection-index.ts'
export {
  type Collection,
  type CollectionMembers,
  type CreateCollection,
  createCollection,
  type JsonOf,
  jsonOf
} from './create-collection.ts'
export type { PlainValue } from './definition/field-types.ts'
export type { CollectionOptions, FieldOptions, IndexOptions } from './definition/index-options.ts'
export type { LiveQuery, LiveResult } from './live/live-reader.ts'
export type { IndexRange } from './query/index-range.ts'
export type { IndexTransaction, UniqueIndexTransaction } from './query/index-transaction.ts'
export type {
  FieldBounds,
  IndexFilter,
  IndexPageOptions,
  IndexRangeOptions,
  IndexReadOptions,
  LiveOptions
} from './query/query-options.ts'
export type { RewriteOptions, RewriteResult } from './rewrite.ts'
