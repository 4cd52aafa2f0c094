// `stretto demo`: kills the leader of a temporary cluster during writes, then checks that every
// acknowledged write is there.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Command } from 'commander'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { formatDuration } from '../../lib/base/text/duration-text.ts'
import { type Client, connect } from '../../lib/client/client.ts'
import { freePorts, LocalCluster } from '../support/cluster/local-cluster.ts'
import { NodeHttp } from '../support/cluster/node-http.ts'
import { printLine, styled } from '../support/output/print.ts'
import { CommandError, exitCode } from '../support/process/exit-code.ts'
import { stopOnSignal } from '../support/process/process-end.ts'

const writersCount = 16
/** How long the writers run with all nodes, and again after the first write that the new leader has acknowledged. */
const writingMs = 1_500
/** The demo takes a few seconds. This limit only ends one that hangs, so it allows for a very busy machine. */
const demoMsMax = 120_000

export function demo(command: Command): void {
  command.action(runDemo)
}

async function runDemo(): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'stretto-demo-'))
  const ports = await freePorts(3)
  const nodes = new Map(ports.map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`] as const))
  const lastLines = new Map<string, string>()
  const cluster = new LocalCluster({
    dataDir: directory,
    nodes,
    line: (id, text) => lastLines.set(id, text),
    ended: () => {}
  })
  try {
    await Promise.race([runScenario(cluster, nodes), timeoutOrSignal()])
    await cluster.stop()
    printLine(styled('green', 'No acknowledged write was lost.'))
  } catch (error) {
    for (const [id, line] of lastLines) process.stderr.write(`last log line of ${id}: ${line}\n`)
    throw error
  } finally {
    cluster.killAll()
    rmSync(directory, { recursive: true, force: true, maxRetries: 5 })
  }
}

/** Rejects when the demo takes too long or is interrupted. */
function timeoutOrSignal(): Promise<never> {
  return new Promise((_, reject) => {
    const end = (code: number, text: string) => reject(new CommandError(code, text))
    setTimeout(() => end(exitCode.failed, 'the demo took too long'), demoMsMax).unref()
    stopOnSignal(signal => {
      if (signal === 'SIGINT') end(exitCode.interrupted, 'interrupted')
      else end(exitCode.failed, `stopped by ${signal}`)
    })
  })
}

async function runScenario(cluster: LocalCluster, nodes: ReadonlyMap<string, string>): Promise<void> {
  const begun = performance.now()
  await cluster.start()
  const leader = await findLeader(cluster.endpoints)
  printLine(`Started three nodes, one process each; the leader is ${leader} (${since(begun)}).`)
  const others = [...nodes.keys()].filter(id => id !== leader)

  const db = connectTo(cluster.endpoints)
  const other = connectTo([nodes.get(others[0]!)!])
  const survivor = connectTo(others.map(id => nodes.get(id)!))
  const { revision } = await db.put('greeting', 'hello')
  const entry = await other.get('greeting')
  if (entry?.value !== 'hello') throw broken(`a read from ${others[0]} does not return the acknowledged write`)
  printLine(`Wrote 'hello' at revision ${revision} and read it from ${others[0]}: '${entry.value}'.`)

  const writes = new Writes(db)
  const writing = writes.run()
  await Promise.race([writes.nextAcknowledged(), writing])
  await sleep(writingMs)
  const before = writes.acknowledged.size
  printLine(`${writersCount} writers: ${before} writes acknowledged. Killing ${leader} with SIGKILL...`)
  cluster.kill(leader)
  writes.killed()
  // The failover has no fixed length. It is short if the system closes the sockets of the killed process. Wine
  // sometimes leaves them open, as a power failure does, and the client then needs 3 s to notice the silence.
  await Promise.race([writes.nextAcknowledged(), writing])
  await sleep(writingMs)
  await writes.stop(writing)
  const next = await findLeader(others.map(id => nodes.get(id)!))
  printLine(
    `${next} is the new leader. The longest pause between two acknowledgements was ${styled('bold', `${Math.round(writes.gapMs)} ms`)}.`
  )
  const all = writes.acknowledged.size
  printLine(`${all} writes acknowledged, ${writes.unknown} with an unknown outcome, ${writes.refused} refused.`)

  const lost = await countLost(survivor, writes.acknowledged)
  if (lost > 0) throw broken(`${lost} of ${all} acknowledged writes are missing`)
  printLine(`Read back: all ${all} acknowledged writes are there (total time ${since(begun)}).`)
  await Promise.all([db.close(), other.close(), survivor.close()])
}

/** Concurrent writers that run until they are stopped, and the results of their writes. */
class Writes {
  readonly acknowledged = new Map<string, string>()
  unknown = 0
  refused = 0
  /** The longest pause between two acknowledgements that ended after the kill. */
  gapMs = 0
  readonly #db: Client
  #count = 0
  #last = 0
  #killed = false
  #stopped = false
  #awaited: { readonly after: number; readonly resolve: () => void } | null = null

  constructor(db: Client) {
    this.#db = db
  }

  async run(): Promise<void> {
    this.#last = performance.now()
    await Promise.all(Array.from({ length: writersCount }, () => this.#write()))
  }

  /** Resolves when a write that begins after this call is acknowledged. */
  nextAcknowledged(): Promise<void> {
    return new Promise(resolve => (this.#awaited = { after: this.#count, resolve }))
  }

  killed(): void {
    this.#killed = true
  }

  async stop(writing: Promise<void>): Promise<void> {
    this.#stopped = true
    await writing
  }

  async #write(): Promise<void> {
    while (!this.#stopped) {
      const number = ++this.#count
      const key = `demo/${String(number).padStart(8, '0')}`
      try {
        await this.#db.put(key, `value ${number}`)
      } catch (error) {
        if (!(error instanceof StrettoError)) throw error
        if (error.fate === 'unknown') this.unknown++
        else this.refused++
        continue
      }
      const now = performance.now()
      if (this.#killed) this.gapMs = Math.max(this.gapMs, now - this.#last)
      this.#last = now
      if (this.#awaited !== null && number > this.#awaited.after) this.#awaited.resolve()
      this.acknowledged.set(key, `value ${number}`)
    }
  }
}

async function countLost(db: Client, acknowledged: ReadonlyMap<string, string>): Promise<number> {
  let found = 0
  for await (const entry of db.range({ prefix: 'demo/' })) {
    if (acknowledged.get(entry.key) === entry.value) found++
  }
  return acknowledged.size - found
}

async function findLeader(endpoints: readonly string[]): Promise<string> {
  for (const endpoint of endpoints) {
    const status = await new NodeHttp({ endpoints: endpoint }).getJson(endpoint, '/status', demoMsMax)
    if (typeof status !== 'object' || status === null || !('leader' in status)) continue
    if (typeof status.leader === 'string') return status.leader
  }
  throw broken('no node reports a leader')
}

function connectTo(endpoints: readonly string[]): Client {
  // The login and the certificates of the environment are for another cluster.
  return connect(endpoints, { valueEncoding: 'utf8', timeout: demoMsMax, user: undefined, tls: undefined })
}

function broken(text: string): CommandError {
  return new CommandError(exitCode.failed, `the demo failed: ${text}`)
}

function since(begun: number): string {
  return formatDuration(performance.now() - begun)
}
