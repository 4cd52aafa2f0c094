// Runs the code blocks of a document, by default the README, in order. The fence of a block says what happens to it:
//
//   sh               It runs in a shell of its own.
//   sh background    It starts a cluster or a server, which keeps running until the end. A leading `npm ci` is left out.
//   sh stopped       It runs after everything in the background has got Ctrl-C and has ended.
//   sh terminals     Each line runs in a terminal of its own until all have printed a line, and then gets Ctrl-C.
//   sh install       It does not run, because other steps of CI install and test.
//   js NAME, ts NAME It is written to the file NAME. Without a name, it is an excerpt and is ignored.
//   text exact       The commands before it must print exactly this.
//   text             The same with `--exact`, if the commands run a program of the document.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'

const dataDirectories = ['stretto-data', 'data']
const readyMsMax = 30_000
const document = process.argv[2] ?? 'README.md'
const readme = readFileSync(document, 'utf8')
const blocks = [...readme.matchAll(/^```(sh|js|ts)(?: ([\w.]+))?\n([\s\S]*?)^```$(?:\n\n```text( exact)?\n([\s\S]*?)^```$)?/gm)].map(match => match.slice(1))
const shells = []
const written = []

const interruption = new Promise((_, reject) => {
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => reject(new Error(`stopped by ${signal}`)))
})
interruption.catch(() => {})

/** Starts commands in a process group of their own. `ended` resolves when no process of them holds their output any more. */
function startShell(text) {
  const child = spawn('bash', ['-euc', text], { stdio: ['ignore', 'pipe', 'inherit'], detached: true })
  const shell = { child, ended: once(child, 'close').then(([code]) => code) }
  shells.push(shell)
  return shell
}

async function stopShells() {
  // To the whole group, as Ctrl-C in a terminal does: npm passes no signal on.
  for (const { child } of shells) if (child.exitCode === null && child.signalCode === null) process.kill(-child.pid, 'SIGINT')
  await Promise.all(shells.map(({ ended }) => ended))
}

/** Resolves once the process has printed that the whole cluster serves, or that its server listens. */
const untilReady = ({ child, ended }) =>
  new Promise((resolve, reject) => {
    let printed = ''
    const late = setTimeout(() => reject(new Error(`it was not ready in time:\n${printed}`)), readyMsMax)
    child.stdout.on('data', data => {
      printed += data
      if (!/The cluster is ready|^listening on /m.test(printed)) return
      clearTimeout(late)
      resolve()
    })
    ended.then(code => {
      clearTimeout(late)
      reject(new Error(`it ended with ${code} before it was ready:\n${printed}`))
    })
  })

/** Starts the lines in reverse order, each after the one before has said that it waits. */
async function runTerminals(lines) {
  const terminals = []
  for (const [at, line] of lines.toReversed().entries()) {
    const terminal = startShell(`exec env ${line} 2>&1`)
    let printed = ''
    terminal.child.stdout.on('data', data => (printed += data))
    const prints = async pattern => {
      for (const end = Date.now() + readyMsMax; !pattern.test(printed); await sleep(50)) {
        if (terminal.child.exitCode !== null || Date.now() > end) throw new Error(`${line} has printed:\n${printed}`)
      }
      return pattern.exec(printed)[0]
    }
    terminals.push({ ...terminal, prints })
    if (at < lines.length - 1) console.log(await prints(/^startStore: the node is not ready yet: .*\bn1\b.*/m))
  }
  const results = await Promise.all(terminals.map(({ prints }) => prints(/^(?!startStore).+/m)))
  console.log(results.join('\n'))
  if (new Set(results).size < lines.length) throw new Error('two terminals have printed the same')
  for (const { child, ended } of terminals) {
    child.kill('SIGINT')
    if ((await ended) !== 0) throw new Error(`a program has ended with ${child.signalCode ?? child.exitCode} at Ctrl-C`)
  }
}

async function run(language, mode, text, exact, output) {
  if (language !== 'sh') {
    if (existsSync(mode)) throw new Error(`${mode} is there already`)
    writeFileSync(mode, text)
    written.push(mode)
    return
  }
  console.log(text.trim().replace(/^/gm, '$ '))
  if (mode === 'background') {
    await untilReady(startShell(`exec ${text.trim().replace(/^npm ci && /, '')}`))
  } else if (mode === 'terminals') {
    await runTerminals(text.trim().split('\n'))
  } else {
    if (mode === 'stopped') await stopShells()
    const { child, ended } = startShell(text)
    child.stdout.pipe(process.stdout, { end: false })
    let printed = ''
    child.stdout.on('data', data => (printed += data))
    const code = await ended
    if (code !== 0) throw new Error(`it ended with ${code}`)
    const isProgram = process.argv.includes('--exact') && written.some(file => text.startsWith(`node ${file}`))
    if ((exact || isProgram) && output !== undefined && printed !== output) throw new Error(`the document promises:\n${output}`)
  }
}

for (const data of dataDirectories) {
  if (existsSync(data)) throw new Error(`${data} is there already: it begins without it, and this removes it at its end`)
}
let ran = 0
try {
  for (const [language, mode, text, exact, output] of blocks) {
    if (mode === 'install' || (language !== 'sh' && mode === undefined)) continue
    await Promise.race([run(language, mode, text, exact, output), interruption])
    ran++
  }
  if (ran === 0) throw new Error(`${document} has no commands`)
  console.log(`${ran} blocks of ${document} ran`)
} finally {
  await stopShells()
  for (const file of written) rmSync(file)
  for (const data of dataDirectories) rmSync(data, { recursive: true, force: true, maxRetries: 10, retryDelay: 500 })
}
