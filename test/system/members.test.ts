// Members are added, promoted, replaced and removed while a client writes. Unsafe changes are refused.
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import type { MemberStatus } from '../../lib/client/client.ts'
import { builtProgram } from '../helpers/cluster/built-program.ts'
import { Load } from '../helpers/cluster/checked-load.ts'
import { InProcessNode } from '../helpers/cluster/in-process-node.ts'
import { type NodeProcess, RealCluster, statusOnce } from '../helpers/cluster/real-cluster.ts'
import type { CliResult } from '../helpers/cluster/run-cli.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'

const callers = 2

function membersIn(said: CliResult): string[] {
  const lines = said.out.split('\n').filter(line => line !== '')
  return lines.map(line => JSON.parse(line) as MemberStatus).map(({ id, role }) => `${id} ${role}`)
}

t.test('members can be changed under load', async t => {
  // Only the one that is removed has a process, whose end says why.
  const leader = 'n1'
  const cluster = await RealCluster.startInProcess(t, { programs: { [leader]: [builtProgram] } })
  const [port, another] = await freePorts(2)
  const addresses = new Map(cluster.addresses).set('n4', `127.0.0.1:${port}`).set('n5', `127.0.0.1:${another}`)
  const endpoints = [...addresses.values()].join(',')
  const cli = (...args: string[]): Promise<CliResult> => runCommand([...args, '--endpoints', endpoints, '-o', 'json'])
  const outsiders: InProcessNode[] = []
  t.teardown(() => Promise.all(outsiders.map(node => node.stop())))
  const knock = (id: string, ...more: string[]): InProcessNode => {
    const [listen, others] = [addresses.get(id)!, [...addresses.values()].filter(one => one !== addresses.get(id))]
    const ownFlags = ['--id', id, '--listen', listen, '--data-dir', join(cluster.directory, id)]
    const args = ['--join', others.join(','), '--peer-secret-file', cluster.secretFile, ...more]
    const node = new InProcessNode([...ownFlags, ...args])
    outsiders.push(node)
    return node
  }
  const isVoter = (id: string) =>
    statusOnce(addresses.get(id)!, ({ role, members }) => {
      return role !== 'learner' && members.some(member => member.id === id && member.role === 'voter')
    })

  const db = cluster.client()
  const load = new Load(db, callers)
  t.teardown(() => void load.stop())
  await load.more(100)

  await knock('n4').ready()
  await load.more(100)
  t.equal((await db.cluster.members()).find(({ id }) => id === 'n4')?.role, 'learner', 'no vote is free')
  await db.cluster.promote('n4')
  t.same(membersIn(await cli('members', 'list')).toSorted(), ['n1 voter', 'n2 voter', 'n3 voter', 'n4 voter'])

  const follower = knock('n5', '--learner')
  await follower.ready()
  const before = await db.cluster.members()
  const { cluster: members } = db
  const failed = (message: RegExp) => ({ code: 'CONDITION_FAILED', fate: 'not-applied', message })
  await t.rejects(members.removeMember('n9'), failed(/^no member n9$/))
  await t.rejects(members.addMember('n2', '127.0.0.1:9'), failed(/^n2 is already a member, at /))
  await t.rejects(members.addMember('n6', addresses.get('n2')!), failed(/is the address of n2$/))
  await t.rejects(
    members.replaceMember('n2', { timeout: 400 }),
    failed(/^no node n2 with another data directory is waiting/)
  )
  await t.rejects(members.promote('n9'), failed(/^no member n9$/))
  await t.rejects(members.transferLeader('n5'), failed(/^n5 is a learner$/))
  const unchanged = await db.cluster.members()
  const named = (all: readonly MemberStatus[]) => all.map(({ id, incarnation, role }) => `${id} ${incarnation} ${role}`)
  t.same(named(unchanged), named(before), 'what is refused changes nothing')
  t.equal(before.find(({ id }) => id === 'n5')?.role, 'learner', 'who is to stay a learner does')

  await members.transferLeader(leader)
  t.match(await members.plan({ remove: leader }), { tolerates: 1, toleratesAfter: 1, refused: null })
  const removed = await cli('members', 'remove', leader)
  t.equal(removed.code, 0, removed.err)
  t.notOk(membersIn(removed).some(member => member.startsWith(`${leader} `)))
  const outside = cluster.node(leader) as NodeProcess
  t.match(await outside.ended, { code: 1 })
  t.match(outside.err, /^stretto start: n\d has been removed from the cluster: .* empty data directory/)
  t.notMatch(JSON.stringify(outside.lines), /"stack"/, 'a removal is no fault')
  await load.more(100)

  const lost = cluster.ids.find(id => id !== leader)!
  await cluster.node(lost).stop()
  rmSync(cluster.dataDir(lost), { recursive: true })
  const wiped = knock(lost)
  const left = cluster.ids.find(id => id !== leader && id !== lost)!
  await t.rejects(members.removeMember(left), failed(/would have no healthy majority: /))
  await wiped.ready()
  await isVoter(lost)
  t.equal(await members.transferLeader(lost), lost)
  await load.more(100)

  await load.stop()
  t.same(load.errors, [], 'no call of the client has failed')
  t.match(await load.audit(db), { lost: 0, miscounted: [] })
})

t.test('a node without the peer secret is told to get it, and cannot be added', async t => {
  const cluster = await RealCluster.startInProcess(t, { size: 1 })
  const address = `127.0.0.1:${(await freePorts(1))[0]}`
  const ownFlags = ['--id', 'n2', '--listen', address, '--data-dir', join(cluster.directory, 'n2'), '--ballast', '0']
  const node = new InProcessNode([...ownFlags, '--join', cluster.address('n1')])
  t.teardown(() => node.stop())
  await node.line(({ msg }) => msg.includes('--peer-secret-file'))
  const added = await runCommand(['members', 'add', 'n2', address, '--endpoints', cluster.address('n1')])
  t.not(added.code, 0)
  t.match(added.err, /n2 lacks the peer secret of the cluster: start it with --peer-secret-file/)
})
