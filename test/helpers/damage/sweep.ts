// Damages each file of a real data directory of a single node in each way, and checks the rule: a start never destroys
// what the tools could have saved, and a node serves all that it has acknowledged, or refuses and names a remedy.
import { cpSync, existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import type { Test } from 'tap'
import { checkState } from '../../../lib/offline/check-state.ts'
import { memberIn } from '../../../lib/storage/files/directory-contents.ts'
import { writeAheadNumbers } from '../../../lib/storage/leveldb/write-ahead-files.ts'
import { directoryOf } from '../cluster/data-directories.ts'
import { until } from '../time/awaited.ts'
import { damages } from './damages.ts'
import { StepProcess } from './step-process.ts'
import type { MachineName, Served } from './steps.ts'

export interface DirectoryKind {
  readonly machine: MachineName
  readonly log: 'whole' | 'compacted'
  readonly end: 'killed' | 'stopped'
}

/** The files in which LevelDB lists the others. They have no data, so their loss must cost none. */
export const listingFiles = /^log.(CURRENT|MANIFEST-\d+)$/

const keysOf = (groups: string): string[] =>
  groups.split('').flatMap(group => Array.from({ length: 100 }, (_, at) => `key/${group}/${at}`))
const allKeys = keysOf('abcde')
const flushedKeys = keysOf('abc')
const remedy = /stretto (repair|recover)|restore a backup/

/** Has a test for each file or subdirectory whose path matches `files`. */
export async function sweep(t: Test, kind: DirectoryKind, files = /./): Promise<void> {
  const steps = new StepProcess()
  const directory = new SweptDirectory(steps, kind, directoryOf(t))
  try {
    await directory.fill()
    t.strictSame(await directory.faultsAfter('', () => true), [], 'the intact directory')
    const names = readdirSync(directory.intact, { recursive: true, encoding: 'utf8' }).filter(name => files.test(name))
    t.ok(names.length > 1)
    for (const name of names.toSorted()) {
      for (const [how, damage] of Object.entries(damages)) {
        const older = { earlierRun: join(directory.earlierRun, name), sameRun: join(directory.sameRun, name) }
        const faults = await directory.faultsAfter(name, path => damage(path, older))
        if (faults !== null) t.strictSame(faults, [], `${name} ${how}`)
      }
    }
  } finally {
    await steps.kill()
  }
}

/** A data directory, older copies of it, and the copies that are damaged. */
class SweptDirectory {
  readonly intact: string
  readonly earlierRun: string
  readonly sameRun: string
  readonly #steps: StepProcess
  readonly #kind: DirectoryKind
  readonly #home: string

  constructor(steps: StepProcess, kind: DirectoryKind, home: string) {
    this.intact = join(home, 'intact')
    this.earlierRun = join(home, 'earlier-run')
    this.sameRun = join(home, 'same-run')
    this.#steps = steps
    this.#kind = kind
    this.#home = home
  }

  /**
   * Writes the keys in three runs. At the end, the state has the groups a to c. Group d is in a table that LevelDB has
   * added during the last run, and e is in its write-ahead file.
   */
  async fill(): Promise<void> {
    const steps = this.#steps
    const { machine, log, end } = this.#kind
    const padUntil = (event: string, look: () => boolean | Promise<boolean>) =>
      until(event, async () => (await look()) || steps.run('pad').then(() => false))
    await steps.run('start', machine, this.intact, null)
    await steps.run('write', keysOf('a'))
    await steps.run('stop')
    copy(this.intact, this.earlierRun)

    await steps.run('start', machine, this.intact, log === 'compacted' ? '1MiB' : null)
    await steps.run('write', keysOf('b'))
    if (log === 'compacted') {
      for (let round = 0; round < 8; round++) await steps.run('pad')
      await until('a compaction', async () => (await steps.run('status')).firstIndex > 1)
    }
    await steps.run('stop')

    await steps.run('start', machine, this.intact, null)
    await steps.run('write', keysOf('c'))
    await this.#awaitFlush()
    // The running node may delete a file while it is copied.
    await until('a copy', () =>
      Promise.resolve()
        .then(() => copy(this.intact, this.sameRun))
        .catch(() => false)
    )
    await steps.run('write', keysOf('d'))
    const writeAheadFiles = () => writeAheadNumbers(readdirSync(join(this.intact, 'log')))
    const newest = writeAheadFiles().at(-1)!
    await padUntil('a new write-ahead file', () => writeAheadFiles().at(-1)! > newest)
    await until('the table of the old file', () => writeAheadFiles().length === 1)
    await steps.run('write', keysOf('e'))
    // A node cannot notice the loss of entries whose acknowledgement it has not recorded yet.
    const { appliedIndex } = await steps.run('status')
    await until('the record of the last acknowledgement', async () => {
      await steps.run('write', ['last'])
      return memberIn(this.intact)!.acknowledged.index >= appliedIndex
    })
    await (end === 'killed' ? steps.kill() : steps.run('stop'))
  }

  async #awaitFlush(): Promise<void> {
    const { appliedIndex } = await this.#steps.run('status')
    await until('a flush of the state', async () => {
      // The running node may delete a table while it is read.
      const state = await checkState(this.intact, 'state-1', mkdtempSync(join(this.#home, 'read-'))).catch(() => null)
      return (state?.applied?.index ?? 0) >= appliedIndex
    })
  }

  /** Returns how the rule is broken after this damage to `name`; null if the damage does not apply. */
  async faultsAfter(name: string, damage: (path: string) => boolean): Promise<string[] | null> {
    const [unstarted, started] = [join(this.#home, 'unstarted'), join(this.#home, 'started')]
    copy(this.intact, unstarted)
    if (!damage(join(unstarted, name))) return null
    copy(unstarted, started)
    const faults: string[] = []
    const first = await this.#serve(started, faults).catch((error: Error) => {
      // LevelDB aborts at a corrupt key. The next start then checks the tables, and must refuse.
      if (!/SIGABRT.*leveldb/s.test(error.message)) throw error
      return null
    })
    const second = await this.#serve(started, faults)
    if (first?.right === allKeys.length && second.right === allKeys.length) return faults
    if (name === '') faults.push('the node does not serve')
    const before = await this.#save(unstarted, faults)
    const after = second.right === allKeys.length ? second.right : await this.#save(started, faults)
    if (after < before) faults.push(`the tools save ${before} keys before a start, and ${after} after it`)
    const intact = listingFiles.test(name) ? allKeys.length : name.startsWith('log') ? flushedKeys.length : 0
    if (before < intact) faults.push(`the tools save ${before} keys, although ${intact} are intact`)
    return faults
  }

  async #serve(directory: string, faults: string[]): Promise<Served> {
    const served = await this.#steps.run('serve', this.#kind.machine, directory, allKeys)
    if (served.wrong > 0) faults.push(`a node serves ${served.wrong} wrong keys`)
    if (served.refusal !== null && !remedy.test(served.refusal)) faults.push(`no remedy is named: ${served.refusal}`)
    return served
  }

  /** Runs `repair`, and `recover` if keys are still missing. Returns the number of keys that a node then has. */
  async #save(directory: string, faults: string[]): Promise<number> {
    const repair = await this.#steps.run('tool', 'repair', directory)
    if (repair.code === 0) {
      const { refusal, right } = await this.#serve(directory, faults)
      if (refusal !== null) faults.push(`repair passes what a start refuses: ${refusal}`)
      if (right === allKeys.length) return right
    }
    const recovered = join(this.#home, 'recovered')
    rmSync(recovered, { recursive: true, force: true })
    const recover = await this.#steps.run('tool', 'recover', directory, '--data-dir', recovered, '--yes')
    if (recover.code !== 0) {
      if (!remedy.test(recover.text)) faults.push(`recover fails without a remedy: ${recover.text}`)
      return 0
    }
    if (repair.code !== 0 && !repair.text.includes('stretto recover'))
      faults.push(`recover is not advised: ${repair.text}`)
    const { refusal, right } = await this.#steps.run('serve', this.#kind.machine, recovered, allKeys)
    if (refusal !== null) faults.push(`the new cluster does not start: ${refusal}`)
    if (right < allKeys.length && !/(is|are) lost/.test(recover.text)) faults.push(`no loss is named: ${recover.text}`)
    return right
  }
}

function copy(from: string, to: string): void {
  if (existsSync(to)) rmSync(to, { recursive: true })
  cpSync(from, to, { recursive: true })
}
