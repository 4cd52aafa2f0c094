// Derives what the compiler allows in `where`, `bounds` and `filter` from the fields of an index and its records.
import type {
  HasDefault,
  NameOf,
  PathOf,
  PlainValue,
  QueryValueOf,
  StepsOf,
  ValueAt
} from '../definition/field-types.ts'
import type { AllOf, FieldBounds, MatchOptions, NoneOf, OneOf, Within } from './operators.ts'

// The compiler can spell out a private alias in the declarations of a user's program, but would have to name an
// interface.
/** Conditions that the node checks for each selected record. */
type FilterOptions<Conditions = Readonly<Record<string, Condition<PlainValue, true>>>> = {
  /**
   * Up to 16 conditions by their paths, such as `address.city`. A path with `[]` matches if any element does. The node
   * reads each record that `where` and `bounds` select, until it has found enough. It needs no record for a field
   * outside arrays that this index has with the same options. A field that an index of the collection declares as a
   * date compares instants, if all values of its condition are dates.
   */
  readonly filter?: Conditions | undefined
  /**
   * The query rejects with TOO_LARGE if its filter has to read more records than this. A record counts once for each
   * 16 KiB. The maximum is 100,000, and 10,000 in transactions and live queries.
   * @defaultValue 10000; 5000 for a partial page in a transaction, and no limit for `range` outside of transactions
   */
  readonly maxExamined?: number | undefined
}

/** Selects records of an index. */
export interface IndexFilter extends FilterOptions {
  /** The values of the first fields of the index, which include every field that is in an array. */
  readonly where?: Readonly<Record<string, PlainValue | OneOf<PlainValue> | AllOf<PlainValue>>> | undefined
  /** The bounds of the field that follows those of `where`. */
  readonly bounds?: Readonly<Record<string, FieldBounds>> | undefined
}

/** The intersection makes the compiler print the properties in its errors, and not the name of this type. */
type Shown<T> = { [Name in keyof T]: T[Name] } & {}
type Values<V, Field> = {
  readonly [Each in Field as NameOf<StepsOf<Each>>]:
    | QueryValueOf<V, Each>
    | OneOf<QueryValueOf<V, Each>>
    | ([ArraySteps<Each>] extends [never] ? never : AllOf<QueryValueOf<V, Each>>)
}
/** The compiler prints this sentence for a field in the wrong place, where `never` would explain nothing. */
type Without<Field> = {
  readonly [Each in Field as NameOf<
    StepsOf<Each>
  >]?: '`where` takes the first fields, each with a value of its type, and `bounds` the next field'
}
type Widened<Value> = Value extends string ? string : Value extends number ? number : NonNullable<Value>
type BoundsOf<V, Field> = {
  readonly [Name in NameOf<StepsOf<Field>>]?: FieldBounds<Widened<QueryValueOf<V, Field>>>
}
/** The steps into arrays of some fields. For no fields, `infer` would give unknown, so the first test excludes that. */
type ArraySteps<Field> = Field extends unknown
  ? StepsOf<Field> extends readonly (infer Step)[]
    ? Exclude<Step, string>
    : never
  : never

/** `where` names the fields `Given`, and `bounds` may name `Next`. */
type PrefixFilter<V, Given, Next, Later> = ([Given] extends [never]
  ? { readonly where?: Shown<Without<Next | Later>> | undefined }
  : { readonly where: Shown<Values<V, Given> & Without<Next | Later>> }) & {
  readonly bounds?: Shown<BoundsOf<V, Next> & Without<Given | Later>> | undefined
}

/** Has one alternative for each number of leading fields that `where` can name. */
export type FilterOf<V, Fields, Given = never> = Fields extends readonly [infer Next, ...infer Rest]
  ?
      | FilterOf<V, Rest, Given | Next>
      | ([ArraySteps<Fields[number]>] extends [never] ? PrefixFilter<V, Given, Next, Rest[number]> : never)
  : Fields extends readonly []
    ? { readonly where: Shown<Values<V, Given>>; readonly bounds?: undefined }
    : Pick<IndexFilter, 'where' | 'bounds'>

/** Like `FilterOf`, but a field must be left for the groups, and that one may be in an array. */
export type GroupFilterOf<V, Fields, Given = never> = Fields extends readonly [infer Next, ...infer Rest]
  ?
      | GroupFilterOf<V, Rest, Given | Next>
      | ([ArraySteps<Rest[number]>] extends [never] ? PrefixFilter<V, Given, Next, Rest[number]> : never)
  : Fields extends readonly []
    ? never
    : Pick<IndexFilter, 'where' | 'bounds'>

type Stored<Value> = Value extends Date ? string : Value

/** The values of the fields that `By` names. */
export type GroupValuesOf<V, Fields, By> = { -readonly [At in keyof By]: NamedValueOf<V, Fields, By[At]> }

type NamedValueOf<V, Fields, Name> = Name extends unknown
  ? GroupValueOf<V, Fields, Exclude<FieldNameOf<Fields>, Name>>
  : never

/** The values of the first field whose name is not among `Named`. */
export type GroupValueOf<V, Fields, Named> = Fields extends readonly [infer Next, ...infer Rest]
  ? NameOf<StepsOf<Next>> extends Named
    ? GroupValueOf<V, Rest, Named>
    : Stored<QueryValueOf<V, Next>>
  : Stored<PlainValue>

/** The names of the fields of an index. */
export type FieldNameOf<Fields> = Fields extends readonly [unknown, ...unknown[]]
  ? NameOf<StepsOf<Fields[number]>>
  : string

/** The names of the fields that are not in an array. */
export type GroupedNameOf<Fields> = Fields extends readonly [unknown, ...unknown[]]
  ? NameOutsideArrays<Fields[number]>
  : string

type NameOutsideArrays<Field> = Field extends unknown
  ? [ArraySteps<Field>] extends [never]
    ? NameOf<StepsOf<Field>>
    : never
  : never

/** The names of the fields that can have numbers, and are not in an array. */
export type SummedNameOf<V, Fields> = Fields extends readonly [unknown, ...unknown[]]
  ? NameIfSummable<V, Fields[number]>
  : string

type NameIfSummable<V, Field> = Field extends unknown
  ? [Extract<QueryValueOf<V, Field>, number>] extends [never]
    ? never
    : NameOutsideArrays<Field>
  : never

/** The values of all fields, which `get` needs. */
export type UniqueValuesOf<V, Fields> = Fields extends readonly [unknown, ...unknown[]]
  ? { readonly [Each in Fields[number] as NameOf<StepsOf<Each>>]: NonNullable<QueryValueOf<V, Each>> }
  : UniqueValues

/** The values of the first field, and perhaps of those that follow, which `matching` needs. */
export type MatchingValuesOf<V, Fields> = Fields extends readonly [infer First, ...unknown[]]
  ? Shown<UniqueValuesOf<V, [First]> & Partial<UniqueValuesOf<V, Fields>>>
  : UniqueValues

export type UniqueValues = Readonly<Record<string, NonNullable<PlainValue>>>

type Operators<Value, IsInArray, Options> =
  | OneOf<Value, Options>
  | NoneOf<Value, Options>
  | Within<Widened<Value>, Options>
  | (IsInArray extends true ? AllOf<Value, Options> : never)

type Condition<Value, IsInArray> = Value | Operators<Value, IsInArray, MatchOptions | undefined>

/** The paths of two steps are listed, so that their values are checked. Longer ones can have any value. */
type FilterPath<V> = V extends object
  ? { [Name in keyof V & string]-?: PathBelow<Name, V[Name]> }[keyof V & string]
  : never

type PathBelow<Path extends string, V> = unknown extends V
  ? Path | `${Path}${'.' | '[]'}${string}`
  : V extends null | undefined
    ? never
    : V extends PlainValue
      ? Path
      : V extends readonly (infer Element)[]
        ? Path extends `${string}[]`
          ? never
          : PathBelow<`${Path}[]`, Element>
        : `${Path}.${PathOf<V>}`

/** It is a conditional type, so that the compiler prints its alternatives in errors, and not its name. */
type TypedCondition<V, In, Path, Value = ValueAt<V, StepsOf<Path>>> = Path extends string
  ?
      | (true extends HasDefault<V, In, StepsOf<Path>>
          ?
              | `the schema has a default for ${Path}, so the filter needs it too: write oneOf([value], { default })`
              | Operators<Value, HasArray<Path>, { readonly default: Value }>
          : Condition<Value, HasArray<Path>>)
      | ([Extract<Value, string | Date>] extends [never]
          ? never
          : Operators<Date | string | null, HasArray<Path>, { readonly type: 'date' }>)
  : never

type HasArray<Path> = Path extends `${string}[]${string}` ? true : false

/** The option `filter` for records of the type `V`, which a schema makes from `In`. */
export type FilterOptionsOf<V, In> = unknown extends V
  ? FilterOptions
  : FilterOptions<{
      // An unrelated object fits this record only if the path is a pattern, which demands no property.
      readonly [Path in FilterPath<V>]?: { readonly '': true } extends Record<Path, true>
        ? Condition<PlainValue, true>
        : TypedCondition<V, In, Path>
    }>
