// Whose refusal of a data directory counts: that of a member, or of a node that became one by entries
// which this log lacks.
import { t } from 'tap'
import { RefusedDirectory } from '../../../lib/node/run/refused-directory.ts'
import type { LinkRefusal } from '../../../lib/protocol/peer.ts'
import type { Status } from '../../../lib/raft/interface.ts'
import { type LogId, memberKey } from '../../../lib/raft/types.ts'
import type { MetadataStore } from '../../../lib/storage/log/metadata/metadata-store.ts'

const self = memberKey('n1', '0123456789abcdef')
const member = memberKey('n2', '0123456789abcdef')
const other = memberKey('n7', '0123456789abcdef')
const members = [self, member].map(key => ({ key, id: key.slice(0, 2), incarnation: key.slice(3), address: '' }))
const text = 'n1 has run on another copy'
const succession = { boot: 7, startId: 9, acknowledged: { term: 3, index: 70 } }
const hello = {
  protocol: [1, 1],
  clusterId: '',
  to: self,
  boot: 1,
  machine: [1, 1],
  nonce: new Uint8Array(16)
} as const

/** What a refusal does to a node whose log ends at 50@2: the data directory is marked, and the run ends. */
function refuse(voters: string[], refusal: LinkRefusal, from: string, committed?: LogId) {
  const seen: string[] = []
  const metadata = { id: 'n1', acknowledged: { term: 2, index: 50, chain: 0 } }
  const mark =
    (name: string) =>
    (...args: unknown[]) => {
      seen.push(name)
      ;(args.at(-1) as (error: null) => void)(null)
    }
  const store = { metadata, saveOutdated: mark('marked'), saveCloned: mark('marked') } as unknown as MetadataStore
  const membership = {
    voters,
    outgoing: null,
    learners: [],
    members: members.filter(({ key }) => voters.includes(key))
  }
  const refused = new RefusedDirectory(
    store,
    () => ({ self, last: { term: 2, index: 50 }, membership }) as unknown as Status,
    () => seen.push('failed'),
    () => seen.push('ended')
  )
  const left = refused.onRefusal(refusal, { ...hello, from, ...(committed && { committed }) })
  return { left, seen, reason: refused.reason }
}

const unmoved = { left: false, seen: [], reason: null }

t.test('a stranger ends no node, also where no secret proves who it is', async t => {
  for (const code of ['outdated-directory', 'copied-directory'] as const) {
    for (const voters of [[self], [self, member]]) {
      t.strictSame(refuse(voters, { code, text, succession }, other), unmoved)
      t.strictSame(refuse(voters, { code, text, succession }, other, { term: 2, index: 50 }), unmoved)
    }
  }
})

t.test(
  'a node whose data directory is outdated learns it from members, and from those that it does not know yet',
  async t => {
    const ended = { left: true, seen: ['marked', 'ended'], reason: text }
    const refusal = { code: 'outdated-directory', text, succession } as const
    t.strictSame(refuse([self, member], refusal, member), ended)
    t.strictSame(refuse([self, member], refusal, other, { term: 3, index: 60 }), ended)
    t.strictSame(refuse([self], refusal, other, { term: 2, index: 51 }), ended)
  }
)
