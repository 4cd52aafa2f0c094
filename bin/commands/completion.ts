// `stretto completion SHELL`: prints a completion script generated from the command tree.
import { Argument, type Command } from 'commander'
import { printLine, quotedForShell } from '../support/output/print.ts'

export interface CommandWords {
  readonly name: string
  readonly summary: string
  /** Values of the first argument, such as `grant` of `lease`. */
  readonly actions: readonly string[]
  readonly flags: readonly { readonly long: string; readonly summary: string }[]
}

const scripts = { bash: bashScript, zsh: zshScript, fish: fishScript }
const shells = Object.keys(scripts)

export function completion(command: Command): void {
  command
    .addArgument(new Argument('<shell>', 'the shell for which to print the script').choices(shells))
    .addHelpText(
      'after',
      `
To install it:
  bash  stretto completion bash > ~/.local/share/bash-completion/completions/stretto
  zsh   stretto completion zsh > "\${fpath[1]}/_stretto"
  fish  stretto completion fish > ~/.config/fish/completions/stretto.fish`
    )
    .action((shell: keyof typeof scripts) => printLine(scripts[shell](wordsOf(command.parent!))))
}

/** The visible commands with their actions and options. */
export function wordsOf(program: Command): CommandWords[] {
  const visible = program.createHelp().visibleCommands(program)
  return visible.map(command => ({
    name: command.name(),
    summary: command.description(),
    actions: command.registeredArguments[0]?.argChoices ?? [],
    flags: command
      .createHelp()
      .visibleOptions(command)
      .flatMap(({ long, description }) => (long ? [{ long, summary: description }] : []))
  }))
}

function bashScript(words: readonly CommandWords[]): string {
  const cases = words.map(({ name, actions, flags }) => {
    return `    ${name}) words='${flags.map(flag => flag.long).join(' ')}' actions='${actions.join(' ')}' ;;`
  })
  return `# bash completion for stretto
_stretto() {
  local current="\${COMP_WORDS[COMP_CWORD]}" words actions
  if [ "$COMP_CWORD" -eq 1 ]; then
    COMPREPLY=($(compgen -W '${words.map(({ name }) => name).join(' ')} --help --version' -- "$current"))
    return
  fi
  case "\${COMP_WORDS[1]}" in
${cases.join('\n')}
    *) words='' ;;
  esac
  if [[ "$current" == -* ]]; then COMPREPLY=($(compgen -W "$words" -- "$current"))
  elif [ "$COMP_CWORD" -eq 2 ] && [ -n "$actions" ]; then COMPREPLY=($(compgen -W "$actions" -- "$current"))
  else COMPREPLY=($(compgen -f -- "$current")); fi
}
complete -F _stretto stretto`
}

function zshScript(words: readonly CommandWords[]): string {
  const names = words.map(({ name, summary }) => `    ${quotedForShell(`${name}:${summary}`)}`)
  const cases = words.map(({ name, actions, flags }) => {
    const specs = flags.map(flag => quotedForShell(`${flag.long}[${flag.summary.replaceAll(/[[\]]/g, '')}]`))
    if (actions.length > 0) specs.push(quotedForShell(`1:action:(${actions.join(' ')})`))
    return `    ${name}) _arguments ${[...specs, "'*:file:_files'"].join(' ')} ;;`
  })
  return `#compdef stretto
_stretto() {
  local -a commands
  commands=(
${names.join('\n')}
  )
  if (( CURRENT == 2 )); then
    _describe 'command' commands
    return
  fi
  local command="\${words[2]}"
  shift words
  (( CURRENT-- ))
  case "$command" in
${cases.join('\n')}
  esac
}
if [ "$funcstack[1]" = _stretto ]; then _stretto "$@"; else compdef _stretto stretto; fi`
}

function fishScript(words: readonly CommandWords[]): string {
  const lines = words.flatMap(({ name, summary, actions, flags }) => [
    `complete -c stretto -n __fish_use_subcommand -f -a ${name} -d ${quotedForShell(summary)}`,
    ...(actions.length === 0
      ? []
      : [`complete -c stretto -n '__fish_seen_subcommand_from ${name}' -f -a ${quotedForShell(actions.join(' '))}`]),
    ...flags.map(
      flag =>
        `complete -c stretto -n '__fish_seen_subcommand_from ${name}' -l ${flag.long.slice(2)} -d ${quotedForShell(flag.summary)}`
    )
  ])
  return `# fish completion for stretto\n${lines.join('\n')}`
}
