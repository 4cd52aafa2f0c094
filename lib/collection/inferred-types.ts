// Applications need not import these types, but the compiler names them in the declarations that it infers.

export type { FieldPath, NameOf, PathOf, QueryValueOf, StepsOf, ValueAt } from './definition/field-types.ts'
export type { CheckedIndexes, ConditionOptions, FieldsOf } from './definition/index-options.ts'
export type {
  FieldNameOf,
  FilterOf,
  FilterOptionsOf,
  GroupValueOf,
  GroupValuesOf,
  UniqueValuesOf
} from './query/filter-types.ts'
export type { EndingOptions } from './query/query-options.ts'
