// A tree on a simulated directory that is killed, loses power and meets errors at any file operation, and a model of
// what it may hold afterwards.
import type { Env } from '../../../lib/base/env.ts'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { Random } from '../../../lib/base/random.ts'
import { DirectoryImage } from '../../../lib/sim/disk/directory-image.ts'
import { type DiskSettings, healthyDisk, noFaults, SimulatedDrive } from '../../../lib/sim/disk/disk-settings.ts'
import { SimTableDirectory } from '../../../lib/sim/disk/sim-table-directory.ts'
import { check, Violation } from '../../../lib/sim/oracle/violation.ts'
import { RowBatch } from '../../../lib/storage/lsm/batch.ts'
import { loadManifest } from '../../../lib/storage/lsm/manifest.ts'
import { StepRunner } from '../../../lib/storage/lsm/step-runner.ts'
import type { TableDirectory } from '../../../lib/storage/lsm/table-directory.ts'
import { Tree, type TreeView } from '../../../lib/storage/lsm/tree.ts'

/** By key: the number of the write that gave it its value. */
type Content = ReadonlyMap<string, number>
/** Null deletes the key. */
type Change = readonly [key: string, write: number | null]

interface OpenView {
  readonly view: TreeView
  readonly content: Content
}

const keyCount = 40
const crashChance = 1 / 60
const valueBytes = { small: 20, large: 400_000 }

export class CrashStory {
  /** How often each has happened. */
  readonly counts = { writes: 0, kills: 0, cuts: 0, merges: 0, errors: 0, corruptions: 0 }
  readonly #random: Random
  readonly #settings: DiskSettings = { ...healthyDisk, tornChance: 0.3 }
  readonly #drive: SimulatedDrive
  readonly #image = new DirectoryImage()
  /** Large values bring a tree of several partitions. */
  readonly #valueBytes: number
  #tree: Tree
  #turns: (() => void)[] = []
  #alive = { value: true }
  #number = 0
  /** What the last acknowledged write has left. */
  #content: Content = new Map()
  /** Acknowledged without a sync: it comes with the next write. */
  #unsynced: readonly Change[] = []
  /** What the disk may hold in its place: the write under way, and those that have failed since. */
  #possible: Content[] = []
  #views: OpenView[] = []
  #writing = false

  constructor(seed: number, large = false) {
    this.#random = new Random(seed, 'crashes')
    this.#drive = new SimulatedDrive(this.#settings, noFaults(), new Random(seed, 'disk'), () => 0)
    this.#valueBytes = large ? valueBytes.large : valueBytes.small
    this.#tree = this.#open()
  }

  /** Of the key space, as the manifest has it. */
  get partitions(): number {
    return loadManifest(new SimTableDirectory({ ...this.#parts, alive: () => false })).partitions.length
  }

  run(steps: number): void {
    for (let step = 0; step < steps; step++) {
      this.#step()
      if (!this.#alive.value) this.#restart()
    }
  }

  #step(): void {
    const dice = this.#random.below(100)
    if (dice < 60) this.#turn()
    else if (dice < 80) this.#write()
    else if (dice < 83) this.#compact()
    else if (dice < 87) this.#views.push({ view: this.#tree.view(), content: this.#content })
    else if (dice < 91) this.#closeView()
    else if (dice < 94) this.#change()
    else if (dice < 98) this.#read(this.#tree.view(), [this.#content], 'a reader')
    else if (dice < 99) this.#die(false)
    else this.#corruption()
  }

  /** The next piece of the work that is under way. */
  #turn(): void {
    this.#turns.shift()?.()
  }

  #write(): void {
    if (this.#writing) return
    const number = ++this.#number
    const batch = new RowBatch()
    const changes: Change[] = []
    const count = 1 + this.#random.below(8)
    for (let at = 0; at < count; at++) {
      const key = `k${this.#random.below(keyCount)}`
      const deletes = this.#random.below(3) === 0
      if (deletes) batch.del(Buffer.from(key))
      else batch.put(Buffer.from(key), valueOf(number, this.#valueBytes))
      changes.push([key, deletes ? null : number])
    }
    const all = [...this.#unsynced, ...changes]
    // A large one is written at once, synced or not.
    const synced = this.#valueBytes === valueBytes.large || this.#random.below(5) > 0
    const after = changed(this.#content, all)
    if (synced) {
      this.#possible.push(after)
      this.#unsynced = []
    }
    this.#writing = true
    this.#tree.write(batch, synced, error => {
      this.#writing = false
      if (!synced) this.#unsynced = all
      else if (error === null) {
        this.#content = after
        this.#possible = []
        this.counts.writes++
      } else this.counts.errors++
    })
  }

  #compact(): void {
    this.#tree.compact(error => {
      if (error === null) this.counts.merges++
    })
  }

  #closeView(): void {
    const { length } = this.#views
    if (length === 0) return
    const [{ view, content }] = this.#views.splice(this.#random.below(length), 1) as [OpenView]
    this.#read(view, [content], 'a view')
  }

  /** Faults come and go. */
  #change(): void {
    const chance = (): number => (this.#random.below(4) === 0 ? 0.1 : 0)
    Object.assign(this.#settings, {
      ioErrorChance: chance(),
      syncErrorChance: chance(),
      full: this.#random.below(6) === 0
    })
  }

  /** Flips a bit of a file. Opening the directory must then report an error, or find all rows. */
  #corruption(): void {
    const files = [...this.#image.files.values()].filter(({ bytes }) => bytes.length > 0)
    if (files.length === 0) return
    const file = files[this.#random.below(files.length)]!
    const { bytes } = file
    file.flipBit(below => this.#random.below(below))
    const { openedBy } = this.#image
    try {
      const directory = new SimTableDirectory({ ...this.#parts, alive: () => false })
      const tree = new Tree({ directory, runner: new StepRunner(directory, () => {}), env: this.#env })
      this.#compare(contentOf(tree.view()), [this.#content, ...this.#possible], 'a reader of a corrupt state')
    } catch (error) {
      if ((error as { code?: string }).code !== 'CORRUPT') throw error
    }
    file.bytes = bytes
    this.#image.openedBy = openedBy
    this.counts.corruptions++
  }

  #die(powerCut: boolean): void {
    this.#alive.value = false
    this.counts[powerCut ? 'cuts' : 'kills']++
    if (powerCut) this.#image.cutPower(below => this.#random.below(below), this.#settings.tornChance)
  }

  /** Starts processes until one has opened the tree. */
  #restart(): void {
    this.#views = []
    this.#unsynced = []
    this.#writing = false
    Object.assign(this.#settings, { ioErrorChance: 0, syncErrorChance: 0, full: false })
    do this.#tree = this.#open()
    while (!this.#alive.value)
    this.#content = this.#read(this.#tree.view(), [this.#content, ...this.#possible], 'the next process')
    this.#possible = []
  }

  #open(): Tree {
    const alive = { value: true }
    this.#alive = alive
    this.#turns = []
    const directory: TableDirectory = new SimTableDirectory(this.#parts)
    const turns = this.#turns
    try {
      return new Tree({ directory, runner: new StepRunner(directory, next => void turns.push(next)), env: this.#env })
    } catch (error) {
      // A killed process may find anything.
      if (alive.value) throw asViolation(error, 'the next process')
      return this.#tree
    }
  }

  get #parts() {
    const alive = this.#alive
    return {
      image: this.#image,
      drive: this.#drive,
      alive: () => alive.value,
      issued: () => {
        if (this.#random.chance(crashChance)) this.#die(this.#random.below(3) > 0)
      },
      took: () => {}
    }
  }

  get #env(): Pick<Env, 'after'> {
    const turns = this.#turns
    return {
      after: (_ms, wake) => {
        turns.push(wake)
        return () => {}
      }
    }
  }

  /** Closes the view. Nothing is corrupt, so an error is a fault as well. */
  #read(view: TreeView, expected: readonly Content[], reader: string): Content {
    let found: Content
    try {
      found = contentOf(view)
    } catch (error) {
      throw asViolation(error, reader)
    }
    this.#compare(found, expected, reader)
    return found
  }

  #compare(found: Content, expected: readonly Content[], reader: string): void {
    const texts = expected.map(textOf)
    check(texts.includes(textOf(found)), 'ID1', () => {
      return `${reader} finds ${textOf(found)} after write ${this.#number}, not ${texts.join(', nor ')}`
    })
  }
}

function asViolation(error: unknown, reader: string): unknown {
  return error instanceof StrettoError ? new Violation('ID1', `${reader} finds: ${error.message}`) : error
}

function changed(before: Content, changes: readonly Change[]): Content {
  const after = new Map(before)
  for (const [key, write] of changes) {
    if (write === null) after.delete(key)
    else after.set(key, write)
  }
  return after
}

function valueOf(write: number, bytes: number): Buffer {
  const value = Buffer.alloc(bytes)
  value.writeUInt32BE(write)
  return value
}

/** Closes the view. */
function contentOf(view: TreeView): Content {
  const cursor = view.cursor({ from: null, to: null }, false)
  const content = new Map<string, number>()
  while (cursor.next()) content.set(cursor.key.toString(), cursor.value.readUInt32BE())
  view.close()
  return content
}

function textOf(content: Content): string {
  const rows = [...content].toSorted(([a], [b]) => (a < b ? -1 : 1))
  return `{${rows.map(row => row.join(':')).join(' ')}}`
}
