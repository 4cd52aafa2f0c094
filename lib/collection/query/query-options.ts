// The options of queries, and the filters that the compiler allows for an index.
import { type GetOptions, knownOptions, type PageOptions, type RangeOptions } from '../../client/options.ts'
import type { NameOf, PlainValue, QueryValueOf, StepsOf } from '../definition/field-types.ts'

/** The bounds of a field. They compare values, whatever the direction of the field, and select only their own type. */
export interface FieldBounds<Value = NonNullable<PlainValue>> {
  /** Selects the values above this one. */
  readonly gt?: Value
  /** Selects this value and those above it. */
  readonly gte?: Value
  /** Selects the values below this one. */
  readonly lt?: Value
  /** Selects this value and those below it. */
  readonly lte?: Value
  /** Selects the strings that begin with this one. */
  readonly startsWith?: Value extends string | Date ? string : never
}

/** Selects records of an index. */
export interface IndexFilter {
  /** The values of the first fields of the index, which include every field that is in an array. */
  readonly where?: Readonly<Record<string, PlainValue>> | undefined
  /** The bounds of the field that follows those of `where`. */
  readonly bounds?: Readonly<Record<string, FieldBounds>> | undefined
}

/** Options of `get` and `count` of an index. */
export interface IndexReadOptions extends Omit<GetOptions, 'explain'> {}

export interface ListOptions extends Pick<RangeOptions, 'limit' | 'undecodable'> {
  /** Reads from the end of the index to its beginning. */
  readonly reverse?: boolean | undefined
}

export interface PagingOptions extends Omit<ListOptions, 'limit'>, Pick<PageOptions, 'limit' | 'cursor'> {}

/** Options of `range` of an index. */
export interface IndexRangeOptions extends IndexReadOptions, ListOptions {}

/** Options of `page` of an index. */
export interface IndexPageOptions extends IndexReadOptions, PagingOptions {}

/** Options of `live`. */
export interface LiveOptions extends ListOptions {
  /** Ends the live query, which then rejects with the reason of the signal. */
  readonly signal?: AbortSignal | undefined
}

export const filterNames = ['where', 'bounds']
export const listNames = [...filterNames, 'limit', 'reverse', 'undecodable']
export const pagingNames = [...listNames, 'cursor']
export const readNames = knownOptions.getMany

/** The intersection makes the compiler print the properties in its errors, and not the name of this type. */
type Shown<T> = { [Name in keyof T]: T[Name] } & {}
type Values<V, Field> = { readonly [Each in Field as NameOf<StepsOf<Each>>]: QueryValueOf<V, Each> }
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
type ArraySteps<Field> = StepsOf<Field> extends readonly (infer Step)[] ? Exclude<Step, string> : never

/** Has one alternative for each number of leading fields that `where` can name. */
export type FilterOf<V, Fields, Given = never> = Fields extends readonly [infer Next, ...infer Rest]
  ?
      | FilterOf<V, Rest, Given | Next>
      | ([ArraySteps<Fields[number]>] extends [never]
          ? ([Given] extends [never]
              ? { readonly where?: Shown<Without<Fields[number]>> | undefined }
              : { readonly where: Shown<Values<V, Given> & Without<Fields[number]>> }) & {
              readonly bounds?: Shown<BoundsOf<V, Next> & Without<Given | Rest[number]>> | undefined
            }
          : never)
  : Fields extends readonly []
    ? { readonly where: Shown<Values<V, Given>>; readonly bounds?: undefined }
    : IndexFilter

/** The values of all fields, which `get` needs. */
export type UniqueValuesOf<V, Fields> = Fields extends readonly [unknown, ...unknown[]]
  ? { readonly [Each in Fields[number] as NameOf<StepsOf<Each>>]: NonNullable<QueryValueOf<V, Each>> }
  : UniqueValues

export type UniqueValues = Readonly<Record<string, NonNullable<PlainValue>>>
