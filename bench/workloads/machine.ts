// The workloads `command` and `query`: a `jsonMachine` that keeps texts in a Map, as the server on hashicorp/raft does.
import { Random } from '../../lib/base/random.ts'
import type { JsonClient } from '../../lib/client/machine/json-client.ts'
import { type MeasuredCall, measureCallers, WrongAnswer } from '../runner/callers.ts'
import type { StoreSize } from '../runner/settings.ts'
import type { Fixture, Sample, Starter, Workload, WorkloadSettings } from '../runner/workload.ts'
import { type EmbeddedSettings, embeddedStarter } from '../systems/embedded.ts'
import { KeyValueStore, keyValueFixture } from '../systems/key-value-store.ts'
import { type Load, type LoadJob, numberedKey } from '../systems/loads/load.ts'
import { describeBuild, loadBuiltEntry, requireCurrentBuild } from '../systems/packages.ts'
import { loadCase, usableShapesOf } from './key-value/cases.ts'

class Texts {
  #texts = new Map<string, string>()
  #commands = 0

  apply({ key, text }: { key: string; text: string }): number {
    this.#texts.set(key, text)
    return ++this.#commands
  }

  query(key: string): string | undefined {
    return this.#texts.get(key)
  }

  save(): { texts: [string, string][]; commands: number } {
    return { texts: [...this.#texts], commands: this.#commands }
  }

  load({ texts, commands }: ReturnType<Texts['save']>): void {
    this.#texts = new Map(texts)
    this.#commands = commands
  }
}

type TextsClient = JsonClient<Texts>

/** The peer's load generator waits this long, too. */
const timeout = '10s'
const fillingCallers = 64

function randomText(length: number, random: Random): string {
  return Buffer.from(new Uint8Array(length).map(() => 97 + random.below(26))).toString()
}

function keysOf({ keys }: StoreSize): string[] {
  return Array.from({ length: keys }, (_, number) => numberedKey(number))
}

function commands(job: LoadJob, random: Random): MeasuredCall<TextsClient> {
  const [keys, text] = [keysOf(job), randomText(job.valueBytes, random)]
  let answered = 0
  return async client => {
    const before = answered
    const count = await client.propose({ key: keys[random.below(job.keys)]!, text })
    if (!(count > before)) throw new WrongAnswer(`a command has got the number ${count} after ${before}`)
    answered = Math.max(answered, count)
  }
}

function queries(job: LoadJob, random: Random): MeasuredCall<TextsClient> {
  const keys = keysOf(job)
  return async client => {
    const key = keys[random.below(job.keys)]!
    if ((await client.query(key))?.length !== job.valueBytes)
      throw new WrongAnswer(`a query has not returned the text of ${key}`)
  }
}

/** The benchmark calls these methods through a `RemoteObject`: only `startNode`, or `open` and then the others. */
class MachineInstance {
  #connect!: () => TextsClient
  readonly #clients: TextsClient[] = []
  #isFilled = false

  async startNode({ root, options }: EmbeddedSettings): Promise<void> {
    const { thread: _, ...common } = options
    const { startNode, jsonMachine } = loadBuiltEntry(root, './node')
    const node = await startNode({ ...common, machine: jsonMachine(new Texts()) })
    await node.ready({ timeout: '60s' })
  }

  open(root: string, endpoints: readonly string[]): void {
    const { connectMachine, jsonClient } = loadBuiltEntry(root, './client')
    this.#connect = () => jsonClient<Texts>(connectMachine(endpoints, { timeout }))
  }

  async fill(size: StoreSize): Promise<void> {
    if (this.#isFilled) return
    const [keys, text] = [keysOf(size), randomText(size.valueBytes, new Random(0, 'fill'))]
    const client = this.#clientsOf(1)[0]!
    while (keys.length > 0) await Promise.all(keys.splice(-fillingCallers).map(key => client.propose({ key, text })))
    this.#isFilled = true
  }

  run(job: LoadJob): Promise<Sample> {
    const createCall = job.operation === 'command' ? commands : queries
    return measureCallers(this.#clientsOf(job.connections), createCall(job, new Random(job.seed, job.operation)), job)
  }

  #clientsOf(count: number): TextsClient[] {
    while (this.#clients.length < count) this.#clients.push(this.#connect())
    return this.#clients.slice(0, count)
  }
}

function machineFixture(settings: WorkloadSettings): Fixture<KeyValueStore> {
  const { workload, builds } = settings
  const starterOf = (system: string): Starter<KeyValueStore> => {
    const root = builds[system]
    if (root === undefined) return keyValueFixture(settings).starterOf(system)
    requireCurrentBuild(`the workload ${workload}`)
    return async (testbed, zones) => {
      const members = (await embeddedStarter(root, false)(testbed, zones)).settings
      const nodes = members.map(() => testbed.serve<MachineInstance>(workload))
      await Promise.all(nodes.map((node, zone) => node.call('startNode', members[zone]!)))
      const callers = testbed.serve<MachineInstance>(workload)
      await callers.call('open', root, Object.values(members[0]!.options.cluster!))
      const load: Load = {
        fill: (_operation, size) => callers.call('fill', size),
        run: job => callers.call('run', job)
      }
      const servers = {
        get pids() {
          if (nodes.some(node => node.hasEnded)) throw new Error('one of its nodes has ended')
          return nodes.map(({ pid }) => pid)
        }
      }
      return new KeyValueStore(`a jsonMachine, on three nodes of ${describeBuild(root)}`, load, servers)
    }
  }
  return { name: 'machine', starterOf }
}

function machineWorkload(summary: string): Workload {
  return {
    summary,
    options: ['duration', 'in-flight', 'connections', 'keys', 'value-size', 'rate'],
    peers: ['hashicorp'],
    createInstance: () => new MachineInstance(),
    plan: settings =>
      usableShapesOf(settings, [1, 64, 1_000], [1]).map((shape, at) => ({
        ...loadCase(settings, shape, at === 0),
        fixture: machineFixture(settings)
      }))
  }
}

export const commandWorkload = machineWorkload('Stores a text under a random key, with a command of a jsonMachine.')
export const queryWorkload = machineWorkload('Reads the text of a random key, with a query of a jsonMachine.')
