// Writes the sections of the commands from the same objects as `--help`.
import { type Argument, Command, type Option } from 'commander'
import { addClientOptions } from '../../../bin/support/options/client-options.ts'
import { describeVariables } from '../../../bin/support/options/environment.ts'
import { serverOptionTexts } from '../../../lib/options/option-texts.ts'
import { code, codeBlock, list, markAsCode, paragraphs } from './markdown.ts'

/** A subcommand is a choice of the argument `action`, which a line of the help explains. */
interface Subcommand {
  readonly verb: string
  readonly usage: string
  readonly summary: string
  readonly line: string
}

const plainClient = new Command()
addClientOptions(plainClient)

/** Flags, variables, placeholders, and words with characters that Markdown would interpret. */
const codeInHelp = /(?<![\w-])--[a-z][a-z\d-]*|\b[A-Z]+_[A-Z_]+\b|\b\w+\[\]|\*|\b(?:wss?|s3|file):\/\/[\w:/]*/g

export function clientOptionList(): string {
  return list('', plainClient.options.map(optionItem))
}

/** The sections of the commands that `stretto --help` lists under this group. */
export function commandSections(program: Command, group: string): string {
  const visible = program.createHelp().visibleCommands(program)
  // Commander adds `help` to the visible commands, although it is none of the program's own.
  const commands = visible.filter(each => program.commands.includes(each) && each.helpGroup() === `${group}:`)
  if (commands.length === 0) throw new Error(`the program has no group of commands named ${group}`)
  return paragraphs(commands.map(commandSection))
}

function commandSection(command: Command): string {
  const name = `stretto ${command.name()}`
  const notes = notesOf(command)
  const subcommands = subcommandsOf(command, notes)
  const options = command.options.filter(option => !option.hidden)
  const own = options.filter(option => !isClientOption(option) && !isNodeOption(command, option))
  const general = own.filter(option => !subcommands.some(({ verb }) => verbsOf(option).includes(verb)))
  const explained = command.registeredArguments.filter(({ description }) => description !== 'see below')
  return paragraphs([
    `### ${code(name)}`,
    codeBlock('text', `${name} ${command.usage()}`),
    sentence(command.description()),
    list('', [...explained.map(argumentItem), ...general.map(optionItem), ...sharedItems(command, options)]),
    noteBlocks(notes.filter(line => !subcommands.some(subcommand => subcommand.line === line))),
    ...subcommands.map(subcommand => subcommandSection(name, subcommand, own))
  ])
}

function subcommandSection(name: string, { verb, usage, summary }: Subcommand, options: readonly Option[]): string {
  const items = options
    .filter(option => verbsOf(option).includes(verb))
    .map(option => `${code(option.flags)}: ${sentence(describe(option).replace(/^[^:]+: /, ''))}`)
  return paragraphs([
    `#### ${code(`${name} ${verb}`)}`,
    usage === verb ? sentence(summary) : `${code(`${name} ${usage}`)}: ${sentence(summary)}`,
    list('', items)
  ])
}

/** The lines that follow the options in the help. Commander offers them only by printing them. */
function notesOf(command: Command): string[] {
  let help = ''
  command.configureOutput({ writeOut: text => (help += text) }).outputHelp()
  // The page explains the environment once for all commands.
  return help.slice(command.helpInformation().length).replace(describeVariables(command), '').split('\n')
}

function subcommandsOf(command: Command, notes: readonly string[]): Subcommand[] {
  const at = command.registeredArguments.findIndex(argument => argument.name() === 'action')
  // The action of `plan` follows another argument, and its lines stay among the notes.
  const verbs = at === 0 ? command.registeredArguments[0]!.argChoices! : []
  return verbs.map(verb => {
    const line = notes.find(each => each.startsWith(`  ${verb} `))
    if (line === undefined) throw new Error(`the help of ${command.name()} does not explain ${verb}`)
    const [usage, summary] = line.trim().split(/ {2,}/)
    return { verb, usage: usage!, summary: summary!, line }
  })
}

/** The subcommands that an option belongs to: its description begins with them, as in `add, passwd: ...`. */
function verbsOf({ description }: Option): string[] {
  return /^([a-z, -]+): /.exec(description)?.[1]!.split(', ') ?? []
}

function isClientOption(option: Option): boolean {
  return plainClient.options.some(each => optionItem(each) === optionItem(option))
}

function isNodeOption(command: Command, option: Option): boolean {
  return command.name() === 'start' && serverOptionTexts.some(({ name }) => name === option.name())
}

function sharedItems(command: Command, options: readonly Option[]): string[] {
  if (options.some(option => isNodeOption(command, option))) return ['All [options of a node](options.md).']
  const shared = options.filter(isClientOption).map(option => code(option.long!))
  if (shared.length === 0) return []
  const link = '[client options](#client-options)'
  if (shared.length === plainClient.options.length) return [`All ${link}.`]
  const hasAll = plainClient.options.every(({ long }) => options.some(option => option.long === long))
  return [hasAll ? `All other ${link}.` : `Of the ${link}: ${shared.join(', ')}.`]
}

function argumentItem(argument: Argument): string {
  const { description, argChoices } = argument
  const choices = argChoices === undefined ? '' : `: ${argChoices.map(code).join(', ')}`
  return `${code(argument.name())}: ${sentence(description + choices + defaultNote(argument.defaultValue))}`
}

function optionItem(option: Option): string {
  return `${code(option.flags)}: ${sentence(describe(option))}`
}

/** The help lists the choices of an option, which is needless here if the description names them all. */
function describe({ description, defaultValue, argChoices = [] }: Option): string {
  const isExplained = argChoices.every(choice => description.includes(choice))
  const choices = isExplained ? '' : ` (${argChoices.map(code).join(' or ')})`
  return description + choices + defaultNote(defaultValue)
}

function defaultNote(value: unknown): string {
  return typeof value === 'string' && value !== '' ? ` (default: ${value})` : ''
}

/** Indented lines keep their layout, and the others become prose. */
function noteBlocks(lines: readonly string[]): string {
  const blocks = lines.join('\n').match(/^ .*(?:\n .*)*|^\S.*(?:\n\S.*|(?<=,)\n .*)*/gm) ?? []
  return paragraphs(blocks.map(block => (block.startsWith(' ') ? codeBlock('text', block) : prose(block))))
}

function sentence(text: string): string {
  // A first word before a colon or a parenthesis is a subcommand or a value, whose case matters.
  const capitalized = /^[a-z]+(?::| \()/.test(text) ? text : text[0]!.toUpperCase() + text.slice(1)
  return prose(capitalized) + (text.endsWith('.') ? '' : '.')
}

function prose(text: string): string {
  return markAsCode(text.replaceAll(/'(stretto [^']+|-|--)'/g, code('$1')).replaceAll(/\n */g, ' '), codeInHelp)
}
