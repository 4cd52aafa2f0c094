// The program of a `StepProcess`: it runs a single node or an offline tool, one step for each message.
import { createHash, randomBytes } from 'node:crypto'
import { errorText } from '../../../lib/base/errors/usage-error.ts'
import { type NodeStatus, StrettoError, startNode, startStore, UsageError } from '../../../lib/embedded/embed.ts'
import { machineClient } from '../../../lib/machine/machine.ts'
import { runCommand } from '../cluster/run-command.ts'
import { reminders } from '../machine/reminders.ts'

export type MachineName = 'store' | 'defined machine'

/** What a start has made of the keys that were written. */
export interface Served {
  /** The error of a start that has failed. */
  readonly refusal: string | null
  readonly right: number
  /** Keys that were absent or wrong without an error. */
  readonly wrong: number
}

interface KeyNode {
  status(): NodeStatus
  stop(): Promise<void>
  put(key: string, value: string): Promise<unknown>
  get(key: string): Promise<string | undefined>
}

async function start(machine: MachineName, dataDir: string, logMax?: string): Promise<KeyNode> {
  const options = { id: 'n1', dataDir, listen: '127.0.0.1:0', ballast: '64KiB', logMax }
  if (machine === 'store') {
    const store = await startStore(options)
    return {
      status: () => store.status(),
      stop: () => store.stop(),
      put: (key, value) => store.db.put(key, value, { timeout: '2m' }),
      get: async key => (await store.db.get(key))?.value
    }
  }
  const node = await startNode({ ...options, machine: reminders, effects: { mail: () => {} } })
  const { call, query } = machineClient<typeof reminders>(node)
  return {
    status: () => node.status(),
    stop: () => node.stop(),
    put: (key, text) => call.write({ key, text }, { timeout: '2m' }),
    get: key => query.note(key)
  }
}

const valueFor = (key: string): string => createHash('shake256', { outputLength: 450 }).update(key).digest('base64')

let running: KeyNode

const steps = {
  async start(machine: MachineName, dataDir: string, logMax: string | null): Promise<void> {
    running = await start(machine, dataDir, logMax ?? undefined)
  },
  status: async (): Promise<NodeStatus> => running.status(),
  stop: (): Promise<void> => running.stop(),
  async write(keys: readonly string[]): Promise<void> {
    await Promise.all(keys.map(key => running.put(key, valueFor(key))))
  },
  /** Makes the log longer by a quarter of a megabyte, but not the state. */
  async pad(): Promise<void> {
    await running.put('padding', randomBytes(187_500).toString('base64'))
  },
  /** Starts a node, reads the keys, and stops it. */
  async serve(machine: MachineName, dataDir: string, keys: readonly string[]): Promise<Served> {
    let node: KeyNode
    try {
      node = await start(machine, dataDir)
    } catch (error) {
      if (!(error instanceof StrettoError || error instanceof UsageError)) throw error
      return { refusal: errorText(error), right: 0, wrong: 0 }
    }
    const reads = await Promise.allSettled(keys.map(async key => (await node.get(key)) === valueFor(key)))
    await node.stop()
    const answers = reads.flatMap(read => (read.status === 'fulfilled' ? [read.value] : []))
    const right = answers.filter(Boolean).length
    return { refusal: null, right, wrong: answers.length - right }
  },
  async tool(...args: string[]): Promise<{ readonly code: number | null; readonly text: string }> {
    const { code, out, err } = await runCommand([...args, '-o', 'table'])
    return { code, text: out + err }
  }
}

export type Steps = typeof steps

// A step that throws ends the process, like any other crash.
process.on('message', ([name, ...args]: [keyof Steps, ...unknown[]]) => {
  void (Reflect.apply(steps[name], null, args) as Promise<unknown>).then(result => process.send!({ result }))
})
process.once('disconnect', () => process.exit(1))
