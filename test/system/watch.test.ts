// Watches and mirrors of real nodes while leaders are killed: every change once, in order, and none missing.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { t } from 'tap'
import { builtProgram } from '../helpers/cluster/built-program.ts'
import { RealCluster } from '../helpers/cluster/real-cluster.ts'

const rounds = 2
const writesOfRound = 300

interface Line {
  readonly revision: number
  readonly type: string
  readonly key: string
  readonly value?: string
}

t.test('watches and mirrors miss no change when the leader is killed', async t => {
  // Only the one that is killed has a process.
  const leader = 'n1'
  const program = [builtProgram]
  const cluster = await RealCluster.startInProcess(t, { programs: { [leader]: program } })
  const db = cluster.client()
  const other = cluster.client()
  const first = await db.put('before', 'x')
  const watch = other.watch({ prefix: 'w/', fromRevision: first.revision, previous: true })
  const mirror = await other.mirror({ prefix: 'w/' })
  const child = spawn(
    process.execPath,
    [builtProgram, 'watch', 'w/', '--prefix', '--from-revision', '1', '-o', 'json'],
    { env: { ...process.env, NO_COLOR: '1', STRETTO_ENDPOINTS: cluster.endpoints.join() } }
  )
  const lines: Line[] = []
  createInterface({ input: child.stdout }).on('line', text => lines.push(JSON.parse(text) as Line))

  const written = new Map<string, string>()
  let last = 0
  for (let round = 0; round < rounds; round++) {
    await db.cluster.transferLeader(leader)
    const { term } = await cluster.status(leader)
    for (let at = 0; at < writesOfRound; at++) {
      if (at === writesOfRound / 2) await cluster.node(leader).discard()
      const key = `w/${at % 20}`
      if (at % 7 === 6) {
        last = (await db.delete(key)).revision
        written.delete(key)
      } else {
        last = (await db.put(key, `${round}.${at}`)).revision
        written.set(key, `${round}.${at}`)
      }
    }
    await cluster.leader(term)
    await cluster.start(leader, { program }).ready()
  }

  const heard: Line[] = []
  const state = new Map<string, string>()
  for await (const { revision, changes } of watch) {
    for (const change of changes) {
      const { key } = change.entry
      t.equal(change.previous?.value, state.get(key), `what was there before revision ${revision}`)
      if (change.type === 'put') state.set(key, change.entry.value)
      else state.delete(key)
      heard.push({ revision, type: change.type, key, ...(change.type === 'put' && { value: change.entry.value }) })
    }
    if (revision >= last) break
  }
  const revisions = heard.map(({ revision }) => revision)
  t.strictSame(
    revisions,
    [...new Set(revisions)].toSorted((a, b) => a - b),
    'rising, and each once'
  )
  t.equal(revisions.length, last - first.revision, 'every revision since')
  t.strictSame(state, written, 'together they are what was written')

  while (mirror.revision < last) await new Promise<void>(resolve => mirror.on('change', () => resolve()))
  t.strictSame(new Map(Array.from(mirror, ({ key, value }) => [key, value])), written, 'so is the mirror')
  while ((lines.at(-1)?.revision ?? 0) < last) await once(child.stdout, 'data')
  const printed = lines.map(({ revision, type, key, value }) => ({
    revision,
    type,
    key,
    ...(value !== undefined && { value })
  }))
  t.strictSame(printed, heard, 'what the command has printed')
  child.kill('SIGINT')
  t.strictSame(await once(child, 'close'), [130, null])
})
