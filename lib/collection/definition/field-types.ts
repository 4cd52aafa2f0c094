// Derives the fields that an index can have from the type of the records.

/** A value that an index compares. A date stands for its JSON text, unless the field has `type: 'date'`. */
export type PlainValue = string | number | boolean | Date | null

/** The names that lead to a field, with any characters. An empty array stands for each element of an array. */
export type FieldPath = readonly (string | readonly [])[]

type Join<Path extends string, Name extends string> = Path extends '' ? Name : `${Path}.${Name}`

/**
 * How the paths of `V` begin. Types that refer to each other have too many paths to list, so `LeadsToValue` checks the
 * rest of each path that a program gives.
 */
export type PathOf<V> = unknown extends V
  ? string
  : V extends PlainValue | undefined
    ? never
    : { [Name in keyof V & string]: PathFrom<Name, V[Name]> }[keyof V & string]

type PathFrom<Name extends string, V> = unknown extends V
  ? Name | `${Name}${'.' | '[]'}${string}`
  : V extends null | undefined
    ? never
    : V extends PlainValue
      ? Name
      : `${Name}${V extends readonly unknown[] ? '[]' : '.'}${string}`

/** Includes true if the steps lead to a plain value in some member of `V`, with `[]` exactly at its arrays. */
export type LeadsToValue<V, Steps> = unknown extends V
  ? true
  : Steps extends readonly [infer First, ...infer Rest]
    ? V extends PlainValue | undefined
      ? false
      : First extends (V extends readonly unknown[] ? readonly [] : keyof V)
        ? LeadsToValue<Child<V, First>, Rest>
        : false
    : V extends NonNullable<PlainValue>
      ? true
      : false

/** The steps of a field, in whichever form it is written. */
export type StepsOf<Field> = Field extends { readonly field: infer Path }
  ? StepsOf<Path>
  : Field extends `-${infer Path}`
    ? Split<Path>
    : Field extends string
      ? Split<Field>
      : Field

type Split<Path> = Path extends `${infer First}.${infer Rest}`
  ? [...Split<First>, ...Split<Rest>]
  : Path extends `${infer Name}[]`
    ? [Name, []]
    : [Path]

/** The name of a field in queries and errors. */
export type NameOf<Steps, Name extends string = ''> = Steps extends readonly [infer First, ...infer Rest]
  ? NameOf<Rest, First extends string ? Join<Name, First> : Name>
  : Name

type Child<V, Step> = unknown extends V
  ? unknown
  : V extends readonly (infer Element)[]
    ? Element
    : Step extends keyof V
      ? V[Step]
      : undefined

/** The values under which an index has a field. A missing field counts as null. */
export type ValueAt<V, Steps> = unknown extends V
  ? PlainValue
  : Steps extends readonly [infer First, ...infer Rest]
    ? ValueAt<Child<V, First>, Rest>
    : V extends PlainValue
      ? V
      : null

/** The values that a query can give for a field. */
export type QueryValueOf<V, Field> = Field extends { readonly type: 'date' }
  ? Date | string | Extract<ValueAt<V, StepsOf<Field>>, null>
  : ValueAt<V, StepsOf<Field>>

/**
 * Whether the schema fills in the field, or an object around it, in a way that the default of an index can repeat. That
 * default would also apply to records without an optional object, and that of a date is usually the current time. The
 * default of an array says nothing of its elements.
 */
export type HasDefault<V, In, Steps, IsFilled = false> = Steps extends readonly [infer First, ...infer Rest]
  ? [Extract<V, null | undefined>] extends [never]
    ? HasDefault<Child<V, First>, NonNullable<Child<In, First>>, Rest, FillsIn<V, In, First, IsFilled>>
    : false
  : [Extract<V, Date>] extends [never]
    ? IsFilled
    : false

type FillsIn<V, In, Name, IsParentFilled> = Name extends keyof In
  ? undefined extends Child<V, Name>
    ? false
    : object extends Pick<In, Name>
      ? string extends keyof In
        ? false
        : true
      : IsParentFilled
  : false
