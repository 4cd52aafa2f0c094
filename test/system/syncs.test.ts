// The system calls of real processes: nothing is promised or renamed before it is durable.
//
// The checks compare the order of calls and decode their bytes. They use no times, and hold for any leader.
import { mkdirSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { type Test, t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { type Client, connect } from '../../lib/client/client.ts'
import type { NodeStatus } from '../../lib/node/status.ts'
import { makePeerSecret } from '../../lib/options/peer-secret.ts'
import { type ChainedLogId, compareLogIds } from '../../lib/raft/types.ts'
import { blockKey, readBlockKey } from '../../lib/storage/log/block-index.ts'
import { builtProgram } from '../helpers/cluster/built-program.ts'
import { changeLog } from '../helpers/cluster/corrupt-log.ts'
import { directoryOf, toOldState } from '../helpers/cluster/data-directories.ts'
import { ask } from '../helpers/cluster/real-cluster.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { block } from '../helpers/log/log-blocks.ts'
import { type CheckedMessage, checkMessages } from '../helpers/strace/check-messages.ts'
import { FileHistory } from '../helpers/strace/file-history.ts'
import { canTrace, type TracedProcess, Tracer } from '../helpers/strace/tracer.ts'
import { until } from '../helpers/time/awaited.ts'

const skip = !canTrace() && 'strace is not installed, or may not trace'
/** The tests use in turn what the earlier ones leave here. */
const root = realpathSync(directoryOf(t))
const backupFile = join(root, 'backup')
const backupDirectory = join(root, 'continuous')
const backupUrl = pathToFileURL(backupDirectory).href

/** Nodes whose processes all run in one trace. */
class TracedCluster {
  readonly client: Client
  readonly addresses: ReadonlyMap<string, string>
  readonly #tracer: Tracer
  readonly #secretFile: string
  readonly #running = new Map<string, TracedProcess>()

  constructor(t: Test, ids: readonly string[], ports: readonly number[]) {
    this.#tracer = new Tracer(t)
    this.addresses = new Map(ids.map((id, at) => [id, `127.0.0.1:${ports[at]}`]))
    this.#secretFile = join(directoryOf(t), 'peer-secret')
    makePeerSecret(this.#secretFile)
    this.client = connect([...this.addresses.values()], { timeout: '120s' })
    t.teardown(() => this.client.close())
  }

  memberArgs(id: string): string[] {
    const members = [...this.addresses].map(member => member.join('=')).join(',')
    return ['--id', id, '--data-dir', dataDirOf(id), '--cluster', members]
  }

  async start(ids: readonly string[], args: readonly string[] = []): Promise<void> {
    const options = ['--peer-secret-file', this.#secretFile, '--ballast', '0', '--log-max', '1MiB', ...args]
    for (const id of ids)
      this.#running.set(id, this.#tracer.start([builtProgram, 'start', ...this.memberArgs(id), ...options]))
    for (const id of ids) await this.status(id, ({ ready }) => ready)
  }

  /** An orderly stop has a time limit, which a busy machine may miss. */
  async kill(ids: readonly string[]): Promise<void> {
    await Promise.all(ids.map(id => this.#running.get(id)!.kill()))
  }

  status(id: string, isWanted: (status: NodeStatus) => boolean = () => true): Promise<NodeStatus> {
    return until(`a status of ${id} that fits ${isWanted.toString()}`, async () => {
      this.#running.get(id)!.throwIfFailed()
      const answer = await ask(this.addresses.get(id)!, '/status').catch(() => null)
      const status = answer?.status === 200 && (JSON.parse(answer.text) as NodeStatus)
      return status && isWanted(status) && status
    })
  }

  /** Checks the trace, which must have messages of all these kinds. */
  async check(t: Test, kinds: readonly CheckedMessage['kind'][]): Promise<FileHistory> {
    const calls = await this.#tracer.finish()
    const files = new FileHistory(root, calls, 'killed')
    const messages = checkMessages(calls, files, new Map([...this.addresses.keys()].map(id => [id, dataDirOf(id)])))
    t.strictSame(files.violations, [])
    for (const kind of kinds) {
      const sent = messages.filter(message => message.kind === kind)
      t.ok(sent.length > 0, `${sent.length} messages of the kind ${kind}`)
      t.strictSame(
        sent.filter(({ isDurable }) => !isDurable),
        [],
        `each ${kind} follows its syncs`
      )
    }
    return files
  }
}

/** The parent is new too, so that its name needs a sync. */
function dataDirOf(id: string): string {
  return join(root, id, 'data')
}

/**
 * Adds an uncommitted entry to the longest log of these stopped nodes, as if its leader had reached nobody else. With
 * running nodes, that would be a race against the leader's check of its quorum.
 */
async function appendUncommitted(ids: readonly string[]): Promise<{ readonly id: string; readonly key: Uint8Array }> {
  const tails: (ChainedLogId & { readonly id: string })[] = []
  for (const id of ids) {
    await changeLog(dataDirOf(id), async (_, keys) => {
      const last = keys.map(readBlockKey).at(-1)
      if (last) tails.push({ ...last, id, index: last.first + last.count - 1 })
    })
  }
  const longest = tails.toSorted(compareLogIds).at(-1)!
  const added = block(longest, longest.term)
  await changeLog(dataDirOf(longest.id), level => level.put(blockKey(added), added.bytes))
  return { id: longest.id, key: blockKey(added) }
}

/** Runs Node with these arguments in a trace of its own, and checks the rules for files. */
async function traceProgram(t: Test, args: readonly string[]): Promise<FileHistory> {
  const tracer = new Tracer(t)
  await tracer.start(args).ended()
  const files = new FileHistory(root, await tracer.finish(), 'exited')
  t.strictSame(files.violations, [])
  return files
}

function traceCommand(t: Test, ...args: readonly string[]): Promise<FileHistory> {
  return traceProgram(t, [builtProgram, ...args])
}

t.test('a first start, a restart, a truncation, catching up in a large batch, and a snapshot', { skip }, async t => {
  const ids = ['n1', 'n2', 'n3']
  const cluster = new TracedCluster(t, ids, await freePorts(3))
  const { client } = cluster
  await cluster.start(ids)
  await client.put('key', 'first start')
  await cluster.kill(ids)

  const uncommitted = await appendUncommitted(ids)
  const late = uncommitted.id
  const others = ids.filter(id => id !== late)
  const [steady, away] = others as [string, string]
  /** The last write needs the acknowledgement of the node that has returned. */
  const exchange = async (returning: string, leaving: string): Promise<void> => {
    await cluster.start([returning])
    await cluster.kill([leaving])
    await client.put('key', 'caught up')
  }
  await cluster.start(others)
  for (let number = 0; number < 150; number++) await client.put('key', `block ${number}`)
  await exchange(late, away)

  const { lastIndex } = await cluster.status(steady)
  for (let number = 0; number < 12; number++) await client.put('key', 'x'.repeat(100_000))
  await until('the compaction of both logs', async () => {
    // Only a flush compacts the log, and not while a follower lags. These writes cause further flushes.
    await Promise.all([client.put('key', 'flushed'), sleep(250)])
    const statuses = await Promise.all([steady, late].map(id => cluster.status(id)))
    return statuses.every(({ firstIndex }) => firstIndex > lastIndex)
  })
  await exchange(away, late)
  const source = ['--endpoints', cluster.addresses.get(steady)!, '--timeout', '120s']
  await traceCommand(t, 'snapshot', 'save', backupFile, ...source)
  await cluster.kill([steady, away])

  const files = await cluster.check(t, ['campaign', 'vote', 'acknowledgement', 'answer'])
  const batches = files.batches.filter(({ write }) => write.path.startsWith(dataDirOf(late))).map(({ rows }) => rows)
  const truncation = batches.find(rows => rows.some(({ key, value }) => value === null && key.equals(uncommitted.key)))
  t.ok(
    truncation?.some(({ key, value }) => value !== null && readBlockKey(key) !== null),
    'a block was replaced'
  )
  t.ok(
    batches.some(rows => rows.filter(({ value }) => value !== null).length >= 64),
    'a chained batch was written'
  )
  t.ok(
    files.steps('rename').some(step => step.endsWith(`${away}/data/state-2/MANIFEST`)),
    'a snapshot was installed'
  )
})

t.test('a restore into a new directory, and a node on it with a continuous backup', { skip }, async t => {
  const cluster = new TracedCluster(t, ['m1'], await freePorts(1))
  await traceCommand(t, 'snapshot', 'restore', backupFile, ...cluster.memberArgs('m1'))
  mkdirSync(backupDirectory)
  await cluster.start(['m1'], ['--backup-to', backupUrl])
  await cluster.client.put('key', 'restored')
  await until(
    'a backup that can be restored',
    async () => (await runCommand(['snapshot', 'verify', backupUrl])).code === 0
  )
  await cluster.kill(['m1'])
  const files = await cluster.check(t, ['answer'])
  t.ok(files.steps('sync').includes('sync m1/data/memory'), 'a start syncs the metadata that it reads')
})

t.test('a restore of the continuous backup into an existing directory', { skip }, async t => {
  mkdirSync(dataDirOf('m2'), { recursive: true })
  const files = await traceCommand(t, 'snapshot', 'restore', backupUrl, '--data-dir', dataDirOf('m2'))
  t.match(files.steps('rename').at(-1), / m2\/data\/memory$/, 'the metadata completes the directory')
  const steps = files.steps('sync', 'write', 'rename')
  const firstMove = steps.findIndex(step => /^rename \S+ m2\/data\/[^/]+$/.test(step))
  t.match(steps[firstMove - 1], /^sync m2\/data\/making-\d+$/, 'the complete directory is synced before it is moved')
})

t.test('a repair syncs the new log and the place for the old one before it exchanges them', { skip }, async t => {
  rmSync(join(dataDirOf('m1'), 'log', 'CURRENT'))
  const files = await traceCommand(t, 'repair', dataDirOf('m1'))
  t.strictSame(files.steps('sync', 'rename').slice(-7), [
    'sync m1/data/mending/log',
    'sync m1/data/mending',
    'sync m1/data',
    'rename m1/data/log m1/data/repaired-1/log',
    'rename m1/data/mending/log m1/data/log',
    'sync m1/data/repaired-1',
    'sync m1/data'
  ])
})

t.test(
  'a converted state, the ballast, the file of a machine in memory, and the objects of a backup',
  { skip },
  async t => {
    const state = join(dataDirOf('m2'), 'state-1')
    await toOldState(dataDirOf('m2'))
    // An interrupted conversion has left these files.
    for (const name of ['MANIFEST', '00000099.table']) writeFileSync(join(state, name), '')
    const program = fileURLToPath(new URL('../helpers/strace/write-files.ts', import.meta.url))
    const files = await traceProgram(t, ['--import', 'tsx', program, state, root])
    const steps = files.steps('sync', 'remove')
    t.ok(steps.includes('sync m2/data/state-1/CONVERTED'), 'the mark of the conversion is synced')
    for (const name of ['MANIFEST', 'CURRENT']) {
      const next = steps[steps.indexOf(`remove m2/data/state-1/${name}`) + 1]
      t.equal(next, 'sync m2/data/state-1', `${name} is durably removed before the files that it names`)
    }
  }
)

t.test('certificates and their keys', { skip }, async t => {
  mkdirSync(join(root, 'certs'))
  const files = await traceCommand(t, 'certs', '--dir', join(root, 'certs'))
  t.ok(files.steps('rename').includes('rename certs/ca.key.part certs/ca.key'))
})
