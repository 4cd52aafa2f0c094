// Finds the generated parts of a page. A comment such as `<!-- calls Client as db: put delete -->` begins each of them,
// and `<!-- end -->` ends it. These are the kinds:
//
//   functions connect tupleKey     a section for each function or constructor
//   calls Client as db: put get    a section for each of these methods, or without the colon for all of them
//   types Entry Page               a section for each type or constant
//   commands Keys                  a section for each command of this group in `stretto --help`
//   clientOptions, nodeOptions     the flags that commands share, and those of `stretto start`
//   contents                       links to the sections of the page

export interface Part {
  /** The path of the page in docs/reference. */
  readonly page: string
  readonly kind: string
  /** The exports to describe, or the words of the name of a group of commands. */
  readonly subjects: readonly string[]
  /** After `from`: the module of `lib/` that declares the subjects, if the package does not export them. */
  readonly module: string | undefined
  /** After `as`: the expression on which the calls are made, such as `db`. */
  readonly receiver: string | undefined
  /** After the colon: the members to describe, if not all of them. A type still names its other members. */
  readonly members: readonly string[] | undefined
}

const partPattern = /^<!-- (?!end)(.+) -->\n[\s\S]*?^<!-- end -->$/gm
const headPattern = /^(\w+)(?: ([\w ]+?))?(?: from (\S+?))?(?: as (\S+?))?(?:: ([\w ]+))?$/

export function partsOf(page: string, text: string): Part[] {
  return [...text.matchAll(partPattern)].map(([, head]) => parseHead(page, head!))
}

export function replaceParts(page: string, text: string, render: (part: Part) => string): string {
  return text.replaceAll(
    partPattern,
    (_, head: string) => `<!-- ${head} -->\n\n${render(parseHead(page, head))}\n\n<!-- end -->`
  )
}

function parseHead(page: string, head: string): Part {
  const match = headPattern.exec(head)
  if (match === null) throw new Error(`${page} has a part that cannot be read: ${head}`)
  const [, kind, subjects, module, receiver, members] = match
  return { page, kind: kind!, subjects: subjects?.split(' ') ?? [], module, receiver, members: members?.split(' ') }
}
