// The options of `createCollection`, and what the compiler checks in them.
import type {
  FieldPath,
  HasDefault,
  LeadsToValue,
  NameOf,
  PathOf,
  PlainValue,
  QueryValueOf,
  StepsOf,
  ValueAt
} from './field-types.ts'

/** A field of an index, with its options. */
export interface FieldOptions<Path extends string = string> {
  /** A path such as `address.city` or `items[].sku`, or its names in an array, such as `['items', [], 'a.b']`. */
  readonly field: Path | `-${Path}` | FieldPath
  /** Sorts from the highest value, as a minus before the path does. */
  readonly descending?: boolean | undefined
  /** Ignores the case of the ASCII letters. */
  readonly ignoreCase?: boolean | undefined
  /**
   * `date` compares instants to the millisecond, in whichever zone they are written. A day alone is its midnight in
   * UTC. The index refuses a write with any other value except null, including a number and a time without a zone.
   */
  readonly type?: 'date' | undefined
  /**
   * The value under which a record is found if its stored JSON lacks the field.
   * @defaultValue null
   */
  readonly default?: PlainValue | undefined
}

type Field<Path extends string = string> = Path | `-${Path}` | FieldPath | FieldOptions<Path>

/** The values of a field in `only`. */
type Condition<Value = PlainValue> = Value | readonly Value[] | ConditionOptions<Value>

/** A condition with options. */
export type ConditionOptions<Value = PlainValue> = {
  readonly values: readonly Value[]
  readonly default?: Value
  readonly ignoreCase?: boolean
}

/** An index with its options. */
export interface IndexOptions<V = unknown> {
  /** The fields by which the records are sorted. */
  readonly fields: readonly Field<PathOf<V>>[]
  /** The index has only the records in which each of these fields has one of the given values. */
  readonly only?:
    | {
        readonly [Path in ConditionPath<V>]?: Condition<
          Path extends `${string}.${string}` ? PlainValue : ValueAt<V, [Path]>
        >
      }
    | undefined
}

type ConditionPath<V> = Exclude<PathOf<V>, `${string}[]${string}`>

/** Indexes by their names. */
export type NamedIndexes<V = unknown> = Readonly<Record<string, readonly Field<PathOf<V>>[] | IndexOptions<V>>>

/** Options of `createCollection`. */
export interface CollectionOptions<Indexes = NamedIndexes, Unique = NamedIndexes> {
  /** The indexes by their names under `by`. Each is a list of fields, or `{ fields, only }`. */
  readonly indexes?: Indexes | undefined
  /** Indexes that refuse a write if another record has the same values, unless one of the values is null. */
  readonly unique?: Unique | undefined
  /**
   * The prefix with a star for each segment that varies, such as the id of a customer. All matching collections share
   * their indexes, but queries and uniqueness stay within each of them.
   */
  readonly pattern?: string | undefined
  /**
   * Whether keys with a further slash, such as `1/contacts/9`, are records. If false, indexes, ranges and watches leave
   * them out, and calls refuse them.
   * @defaultValue true, but a client refuses to open another collection inside this one unless you give the option
   */
  readonly nested?: boolean | undefined
}

/** The fields of an index, in either form of its declaration. */
export type FieldsOf<Index> = Index extends { readonly fields: infer Fields } ? Fields : Index

/** Demands a property for each mistake, so that the compiler prints its name, which is a sentence. */
export type CheckedIndexes<V, In, Indexes> = {
  readonly [Mistake in IndexMistake<V, In, Indexes[keyof Indexes]>]: never
}

type IndexMistake<V, In, Index> =
  | PathMistake<V, Extract<FieldsOf<Index>, readonly unknown[]>[number]>
  | FieldMistake<V, In, Extract<FieldsOf<Index>, readonly unknown[]>[number]>
  | (Index extends { readonly only: infer Only }
      ? { [Path in keyof Only & string]: ConditionMistake<V, In, Path, Only[Path]> }[keyof Only & string]
      : never)

type PathMistake<V, Each> = Each extends string | { readonly field: string }
  ? true extends LeadsToValue<V, StepsOf<Each>>
    ? never
    : `the records have no plain value at ${NameOf<StepsOf<Each>>}`
  : never

type FieldMistake<V, In, Each> = Each extends { readonly default: infer Value }
  ? Value extends QueryValueOf<V, Each> | null
    ? never
    : `the default of ${NameOf<StepsOf<Each>>} is not a value of that field`
  : true extends (Each extends { readonly type: 'date' } ? false : HasDefault<V, In, StepsOf<Each>>)
    ? `the schema has a default for ${NameOf<StepsOf<Each>>}, so the index needs it too: write { field, default }, with null for a generated value`
    : [ValueAt<V, StepsOf<Each>>] extends [null]
      ? `the records have no plain value at ${NameOf<StepsOf<Each>>}`
      : never

type ConditionMistake<V, In, Path extends string, Given> = Path extends `${string}[]${string}`
  ? `a condition cannot reach into an array, as ${Path} does`
  : true extends LeadsToValue<V, StepsOf<Path>>
    ? Given extends Condition<ValueAt<V, StepsOf<Path>>> | undefined
      ? Given extends { readonly default: unknown }
        ? never
        : true extends HasDefault<V, In, StepsOf<Path>>
          ? `the schema has a default for ${Path}, so the condition needs it too: write { values, default }`
          : never
      : `the condition has a value that ${Path} cannot have`
    : `the records have no plain value at ${Path}`
