// Derives the fields that an index can have from the type of the records.

/** A value that an index compares. A date stands for its JSON text. */
export type PlainValue = string | number | boolean | Date | null

/** The names that lead to a field, with any characters. An empty array stands for each element of an array. */
export type FieldPath = readonly (string | readonly [])[]

type Join<Path extends string, Name extends string> = Path extends '' ? Name : `${Path}.${Name}`

/** The paths of all plain values in `V`. Below five levels, and below an unknown type, every path is allowed. */
export type PathOf<V, Path extends string = '', Depth extends 0[] = []> = unknown extends V
  ? AnyPathFrom<Path>
  : V extends PlainValue | undefined
    ? V extends null | undefined
      ? never
      : Path
    : Depth['length'] extends 5
      ? AnyPathFrom<Path>
      : V extends readonly (infer Element)[]
        ? PathOf<Element, `${Path}[]`, [...Depth, 0]>
        : { [Name in keyof V & string]: PathOf<V[Name], Join<Path, Name>, [...Depth, 0]> }[keyof V & string]

type AnyPathFrom<Path extends string> = Path extends '' ? string : Path | `${Path}${'.' | '[]'}${string}`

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

/** Whether the schema fills in the field, or an object around it. The default of an array says nothing of elements. */
export type HasDefault<V, In, Steps, IsFilled = false> = Steps extends readonly [infer First, ...infer Rest]
  ? HasDefault<
      NonNullable<Child<V, First>>,
      NonNullable<Child<In, First>>,
      Rest,
      First extends keyof In
        ? undefined extends Child<V, First>
          ? false
          : object extends Pick<In, First>
            ? string extends keyof In
              ? false
              : true
            : IsFilled
        : false
    >
  : IsFilled
