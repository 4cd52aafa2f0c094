// In a joint configuration a read needs replies of both halves, since the old voters alone may have another leader.
import type { Envelope } from '../../../../lib/raft/message.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { CoreCluster, membershipOf } from '../../../helpers/raft/raft-cluster.ts'

/**
 * Leader 1 replaces the voters 2 and 3 by 4 and 5, and only these get the joint configuration. 2 and 3 elect a leader
 * and commit. 1 does not know that when it, a new voter and the learner 6 get reads, and all new voters reply.
 */
export function scenario(): void {
  const cluster = new CoreCluster({ count: 6, learners: [4, 5, 6] })
  const [one, two, three] = [cluster.member(1), cluster.member(2), cluster.member(3)]
  const isOld = (key: string): boolean => key === two.key || key === three.key
  const staysOnItsSide = ({ from, to }: Envelope): boolean => isOld(from) === isOld(to)
  cluster.campaign(one)
  cluster.run(500)
  cluster.change(one, membershipOf([1, 4, 5], null, [6]))
  cluster.settle(staysOnItsSide)
  cluster.campaign(two)
  cluster.settle(staysOnItsSide)
  const { status } = one.core
  check(status.role === 'leader' && status.membership.outgoing !== null, 'IX1', () => 'no joint configuration is led')
  check(two.core.status.commit > status.commit, 'IX1', () => 'the old voters have committed nothing')

  const replied = new Set<string>()
  cluster.onSend = ({ from, to, message }) => {
    if (to === one.key && message.kind === 'append-reply') replied.add(from)
  }
  const readers = [one, cluster.member(4), cluster.member(6)]
  for (const reader of readers) cluster.step(reader, { kind: 'read', ticket: 1 })
  cluster.now += cluster.config.heartbeatMs
  cluster.turn(one)
  cluster.settle(staysOnItsSide)
  check(replied.size === 3, 'IX1', () => `${replied.size} members have replied`)
  for (const { key, reads } of readers)
    check(reads.length === 0, 'IK1', () => `${key} serves a read at ${status.commit}, and later entries are committed`)
}
