// `stretto` without a command on a terminal: reads commands line by line, with history and completion.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Command } from 'commander'
import { errorText, UsageError } from '../lib/base/errors/usage-error.ts'
import { type CommandWords, wordsOf } from './commands/completion.ts'
import { launcherFile } from './launcher.ts'
import { printLine } from './support/output/print.ts'
import { exitCode } from './support/process/exit-code.ts'

const linesMax = 1_000

/** @param program - With the options of every command. */
export async function runPrompt(program: Command): Promise<number> {
  const commands = wordsOf(program)
  const file = join(homedir(), '.stretto_history')
  let history = readHistory(file)
  const typed = new TypedAhead()
  // Ctrl-C ends the running command and drops what was typed after it, but does not end the prompt.
  process.on('SIGINT', () => typed.clear())
  printLine("Type a command such as 'put greeting hello'. Tab completes, 'help' lists the commands, Ctrl-D exits.")
  for (;;) {
    const answer = await ask(typed, history, line => complete(line, commands))
    if (answer === null || /^\s*(exit|quit)\s*$/.test(answer)) break
    if (answer.trim() === '') continue
    if (!answer.startsWith(' ')) {
      history = [answer, ...history.filter(line => line !== answer)].slice(0, linesMax)
      writeHistory(file, history)
    }
    try {
      await run(splitWords(answer))
    } catch (error) {
      process.stderr.write(`${errorText(error)}\n`)
    }
  }
  return exitCode.done
}

/** Input that arrived together with an earlier line: several lines that were pasted, or typed while a command ran. */
class TypedAhead {
  lines: string[] = []
  /** The beginning of the line after them. */
  rest = ''

  clear(): void {
    this.lines = []
    this.rest = ''
  }
}

const promptText = 'stretto> '

/**
 * One line; null at the end of the input. A new interface for each line leaves the terminal to the command in between.
 */
function ask(
  typed: TypedAhead,
  history: readonly string[],
  completer: (line: string) => [string[], string]
): Promise<string | null> {
  const next = typed.lines.shift()
  if (next !== undefined) {
    printLine(promptText + next)
    return Promise.resolve(next)
  }
  const { stdin: input, stdout: output } = process
  const terminal = createInterface({ input, output, completer, history: [...history], historySize: linesMax })
  return new Promise(resolve => {
    let answer: string | null = null
    terminal.on('close', () => {
      if (answer === null) printLine('')
      resolve(answer)
    })
    terminal.on('SIGINT', () => {
      answer = ''
      typed.clear()
      printLine('^C')
      terminal.close()
    })
    terminal.on('line', line => {
      if (answer !== null) return void typed.lines.push(line)
      answer = line
      // After the other lines that have arrived with this one.
      setImmediate(() => {
        typed.rest = terminal.line
        if (typed.rest !== '') printLine('') // the output of the command begins on a line of its own
        terminal.close()
      })
    })
    terminal.setPrompt(promptText)
    terminal.prompt()
    terminal.write(typed.rest)
  })
}

async function run([first, ...rest]: readonly string[]): Promise<void> {
  const words = first === 'stretto' ? rest : [first!, ...rest]
  const child = spawn(process.execPath, [launcherFile, ...words], { stdio: 'inherit' })
  await once(child, 'exit')
}

/** A part of a word: text in single quotes, text in double quotes, an escaped character, or a plain one. */
const partPattern = /^(?:'([^']*)'|"((?:\\.|[^"\\])*)"|\\([\s'"\\])|([^'"]))/

/**
 * Splits a line like a shell, without variables and patterns. Unlike a shell, it keeps JSON and Windows paths as typed:
 * a word that begins with a bracket is literal up to the closing one, and a backslash escapes only what needs it.
 * @throws UsageError
 */
export function splitWords(line: string): string[] {
  const words: string[] = []
  for (let rest = line.trimStart(); rest !== ''; rest = rest.trimStart()) {
    let word = /^[{[]/.test(rest) ? upToClosingBracket(rest) : ''
    rest = rest.slice(word.length)
    while (/^\S/.test(rest)) {
      const [part, single, double, escaped, plain] = partPattern.exec(rest) ?? []
      if (part === undefined) throw new UsageError(`a quotation mark is not closed: ${rest.trim()}`)
      word += single ?? escaped ?? plain ?? double!.replaceAll(/\\(["\\])/g, '$1')
      rest = rest.slice(part.length)
    }
    words.push(word)
  }
  return words
}

/** Brackets inside the strings of JSON do not count. @throws UsageError */
function upToClosingBracket(text: string): string {
  let depth = 0
  for (const { 0: token, index } of text.matchAll(/"(?:\\.|[^"\\])*"?|[{}[\]]/g)) {
    if ('{['.includes(token)) depth++
    else if ('}]'.includes(token) && --depth === 0) return text.slice(0, index + 1)
  }
  throw new UsageError(`a bracket is not closed; close it, or put the word in single quotes: ${text.trim()}`)
}

/** Commands first, then their actions and options. Returns the completions and the text that they replace. */
export function complete(line: string, commands: readonly CommandWords[]): [string[], string] {
  const words = line.trimStart().split(/\s+/)
  const last = words.at(-1)!
  const command = commands.find(({ name }) => name === words[0])
  const actions = words.length === 2 ? (command?.actions ?? []) : []
  const options = command?.flags.map(({ long }) => long) ?? []
  const candidates = words.length === 1 ? commands.map(({ name }) => name) : [...actions, ...options]
  const found = candidates.filter(name => name.startsWith(last) && (last !== '' || !name.startsWith('-')))
  return [found.map(name => `${name} `), last]
}

function readHistory(file: string): string[] {
  try {
    return readFileSync(file, 'utf8').split('\n').filter(Boolean)
  } catch {
    return []
  }
}

function writeHistory(file: string, lines: readonly string[]): void {
  try {
    writeFileSync(file, `${lines.join('\n')}\n`, { mode: 0o600 })
  } catch {
    // The history is only a convenience.
  }
}
