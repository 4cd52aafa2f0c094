// Reads the arguments of a tool, and answers wrong ones with one line and exit code 2.
import { type ParseArgsConfig, parseArgs } from 'node:util'

export function refuse(text: string): never {
  console.error(text)
  process.exit(2)
}

/** @param command - How the tool is started, as in `npm test`. */
export function parseCommandLine<T extends ParseArgsConfig>(command: string, config: T) {
  try {
    return parseArgs(config)
  } catch (error) {
    return refuse(`${(error as Error).message.split(/\.\s/, 1)[0]}: ${command} -- --help lists the options`)
  }
}
