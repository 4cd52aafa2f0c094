// The generated parts of the pages in docs/reference. A comment such as `<!-- calls Client: put delete -->` begins each
// of them, and `<!-- end -->` ends it.
import { errorCodes } from '../../../lib/base/errors.ts'
import { serverOptionTexts } from '../../../lib/options/option-texts.ts'
import { compareOptions } from '../../../lib/options/reload.ts'
import { locateNode } from '../../../lib/server/locate-node.ts'
import type { ExportedTypes, Member, Shape } from './types.ts'

/** Options that a page explains once for all calls. */
const commonOptions = ['CallOptions', 'WriteOptions', 'ChangeOptions', 'ReadOptions', 'Bounds', 'EmbeddedOptions']

/** For the name and the meaning of each option that a page has explained so far, the first call that has it. */
type ExplainedOptions = Map<string, string>

/** The page with all of its parts made again. */
export async function withReferences(page: string, types: ExportedTypes): Promise<string> {
  const nodeOptions = await nodeOptionRows()
  const explained: ExplainedOptions = new Map()
  return page.replaceAll(
    /^<!-- (?!end)(\w+)(?: ([\w ]+?))?(?:: ([\w ]+))? -->\n[\s\S]*?^<!-- end -->$/gm,
    (part: string, kind: string, subject: string, names: string | undefined) => {
      const [head] = part.split('\n')
      const tables = (): string => {
        if (kind === 'nodeOptions') return nodeOptions
        if (kind === 'functions')
          return callTables(
            types,
            subject.split(' ').map(name => types.function(name)),
            explained
          )
        const members = pick(types.members(subject), names?.split(' '))
        if (kind === 'calls') return callTables(types, members, explained)
        if (kind === 'members') return memberTable(members)
        throw new Error(`unknown part: ${head}`)
      }
      return `${head}\n\n${tables()}\n<!-- end -->`
    }
  )
}

function pick(members: readonly Member[], names: readonly string[] | undefined): readonly Member[] {
  if (names === undefined) return members
  return names.map(name => {
    const member = members.find(each => each.name === name)
    if (member === undefined) throw new Error(`there is no ${name}`)
    return member
  })
}

function table(head: string, rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string => `| ${cells.map(cell => cell.replaceAll('|', '\\|')).join(' | ')} |`
  const names = head.split(', ')
  return `${[line(names), `|${names.map(() => '---|').join('')}`, ...rows.map(line)].join('\n')}\n`
}

/** The calls, and the options that only they have. */
function callTables(types: ExportedTypes, calls: readonly Member[], explained: ExplainedOptions): string {
  const rows = calls.map(({ name, shape, type, text }) => {
    if (shape === null) return [code(name), code(shortened(type)), marked(text)]
    return [code(`${name}(${shape.parameters})`), resultOf(shape, types), marked(text)]
  })
  const options = optionRows(types, calls)
  return table('Call, Result, Meaning', rows) + (options.length === 0 ? '' : `\n${optionTable(options, explained)}`)
}

/** Options that the page has explained already share a row, which names the call to look at. */
function optionTable(options: readonly (readonly string[])[], explained: ExplainedOptions): string {
  const rows: string[][] = []
  for (const [name, calls, meaning] of options as readonly (readonly [string, string, string])[]) {
    const first = explained.get(name + meaning)
    if (first === undefined) explained.set(name + meaning, calls.split(', ')[0]!)
    const text = first === undefined || meaning === '' ? meaning : `See ${first} above.`
    const shared = text === meaning ? undefined : rows.find(row => row[1] === calls && row[2] === text)
    if (shared === undefined) rows.push([name, calls, text])
    else shared[0] += `, ${name}`
  }
  return table('Option, Of, Meaning', rows)
}

function optionRows(types: ExportedTypes, calls: readonly Member[]): (readonly string[])[] {
  const keyOf = ({ name, text }: Member): string => `${name} ${text}`
  const common = new Set(commonOptions.flatMap(name => types.members(name).map(keyOf)))
  const found = new Map<string, { readonly option: Member; readonly calls: string[] }>()
  for (const { name, shape } of calls) {
    for (const option of shape?.options ?? []) {
      const key = keyOf(option)
      if (common.has(key)) continue
      if (!found.has(key)) found.set(key, { option, calls: [] })
      found.get(key)!.calls.push(code(name))
    }
  }
  return [...found.values()].map(({ option, calls: of }) => [code(option.name), of.join(', '), marked(option.text)])
}

function memberTable(members: readonly Member[]): string {
  return table(
    'Name, Meaning',
    members.map(({ name, text }) => [code(name), marked(text)])
  )
}

const code = (text: string): string => (text === '' ? '' : `\`${text}\``)

const bareCode = new RegExp(`(?<![\`\\w])(${errorCodes.join('|')})(?![\`\\w])`, 'g')

/** The text of a doc comment, with its error codes as code. */
function marked(text: string): string {
  return text.replaceAll(bareCode, code('$1'))
}

function resultOf({ result }: Shape, types: ExportedTypes): string {
  const type = shortened(/^Promise<(.*)>$/.exec(result)?.[1] ?? result)
  // The text says what the response to an operation is.
  if (type === 'void' || type === 'Op') return ''
  if (!/^\w+Result$/.test(type) || type === 'TxnResult') return code(type)
  const fields = types.members(type).map(({ name, isOptional }) => (isOptional ? `${name}?` : name))
  return code(`{ ${fields.join(', ')} }`)
}

/** Without type parameters that say nothing to a reader. */
function shortened(type: string): string {
  return type
    .replace(/^(Op|Range|Txn|TxnResult|JsonClient|Store|Election|Collection|JobQueue|QueueGroup)<.*>$/, '$1')
    .replace(/^(OneOf|AllOf|LiveQuery)<.*>$/, '$1')
    .replace(/^Operator<.within.*>$/, 'Within')
    .replace(/^GroupsOf<.*>$/, 'Group[]')
    .replaceAll(/<(V|ArrayBufferLike|string)>/g, '')
    .replaceAll(/, (void|any|undefined)(?=[,>])/g, '')
    .replaceAll('readonly ', '')
    .replaceAll('; }', ' }')
}

/** The options of `stretto start`, with what a reload does to each. */
async function nodeOptionRows(): Promise<string> {
  const started = await locateNode({ flags: {}, env: {}, directory: '/' })
  const active = { ...started, tls: {} } as typeof started
  const reloaded = Object.keys(active).flatMap(field => compareOptions(active, { ...active, [field]: 'changed' }).taken)
  const rows = serverOptionTexts.map(({ name, placeholder, summary }) => {
    const [, meaning, standard = ''] = /^(.*?)(?: \(default: (.*)\))?$/.exec(summary)!
    const variable = code(`STRETTO_${name.toUpperCase().replaceAll('-', '_')}`)
    const isReloaded = reloaded.some(each => each === name || (each === 'tls-cert' && name.startsWith('tls-')))
    return [
      code(`--${name}${placeholder === null ? '' : ` ${placeholder}`}`),
      meaning!,
      standard,
      variable,
      isReloaded ? 'immediate' : ''
    ]
  })
  return table('Option, Meaning, Default, Variable, Reload', rows)
}
