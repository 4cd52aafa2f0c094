// The life cycle of a node as a function: its transitions, and its invariants under any sequence of events.
import fc from 'fast-check'
import { t } from 'tap'
import { BackupTakenError, type Vacancy } from '../../../lib/backup/lease/backup-vacancy.ts'
import { AssertionError } from '../../../lib/base/assert.ts'
import type { LifeAction, LifeEvent } from '../../../lib/cluster/life-cycle/events.ts'
import {
  advanceLife,
  beginLife,
  countFault,
  type LifeOptions,
  phaseReasons
} from '../../../lib/cluster/life-cycle/phases.ts'
import { goneAfterMs } from '../../../lib/network/bootstrap-contacts.ts'
import type { BootstrapSurvey } from '../../../lib/network/bootstrap-plan.ts'
import { OpenError } from '../../../lib/storage/log/errors.ts'

const nodes = [1, 2, 3, 4, 5].map(number => ({ id: `n${number}`, address: `10.0.0.${number}:7001` }))
const listed: LifeOptions = {
  id: 'n1',
  advertise: nodes[0]!.address,
  cluster: new Map(nodes.slice(0, 3).map(({ id, address }) => [id, address])),
  join: [],
  dnsCluster: null,
  waitForInit: false,
  learner: false,
  ephemeral: false,
  backupTo: null,
  dataDir: '/data'
}
const inDns = {
  ...listed,
  cluster: new Map([['n1', listed.advertise]]),
  dnsCluster: { host: 'db', port: 7001, statedPort: null, members: 3, hasGivenId: false }
}
const cluster = { clusterId: 'c', membership: { voters: [], outgoing: null, learners: [], members: [] } }
const diskFull = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' })

function surveyed(survey: Partial<BootstrapSurvey>): LifeEvent<number> {
  return { kind: 'surveyed', survey: { clusters: [], silent: [], learners: [], waiting: [], init: null, ...survey } }
}

function resolved(members: typeof nodes, ttlMs = 0): LifeEvent<number> {
  return { kind: 'resolved', answer: { members, ttlMs, hasServices: false } }
}

function silence(...numbers: number[]): LifeEvent<number> {
  const silent = numbers.map(number => ({ address: nodes[number - 1]!.address, since: 0, isPortClosed: false }))
  return surveyed({ silent, waiting: silent.map(({ address }) => ({ id: address, reason: 'no answer' })) })
}

class Play {
  now = 0
  life = beginLife<number>()[0]
  readonly #options: LifeOptions

  constructor(options: LifeOptions, ...events: LifeEvent<number>[]) {
    this.#options = options
    for (const event of events) this.step(event)
  }

  get phase(): string {
    return this.life.phase.name
  }

  get reasons(): readonly string[] {
    return phaseReasons(this.#options, this.life.phase)
  }

  step(event: LifeEvent<number>): LifeAction<number>[] {
    const [life, ...actions] = advanceLife(this.#options, this.life, event, this.now)
    this.life = life
    return actions
  }

  /** The ids of the founders in the plan that this event leads to. */
  foundersAfter(event: LifeEvent<number>): string {
    const action = this.step(event).find(each => each.kind === 'bootstrap')!
    return [...action.plan.founders.keys()].join(' ')
  }
}

t.test('the first nodes in DNS are the founders, and all other addresses are asked', async t => {
  const play = new Play(inDns)
  t.same(play.step({ kind: 'no-cluster' }), [{ kind: 'resolve', afterMs: 0 }])
  play.now = 3_000
  t.equal(play.foundersAfter(resolved(nodes.slice(0, 2))), '', 'nobody creates a cluster of two')
  t.same([play.phase, play.reasons], ['discovering', ['waiting for the other members in DNS, which has 2 of 3']])
  t.match(play.step(resolved(nodes)), [
    { kind: 'bootstrap', plan: { others: [nodes[3]!.address, nodes[4]!.address] } },
    { kind: 'resolve' }
  ])
  t.equal(play.phase, 'bootstrapping')
  t.match(play.step({ kind: 'unresolved', fault: 'timeout' }), [{ kind: 'resolve' }], 'a failed query changes no plan')
  t.same(play.step({ kind: 'agreed', cluster }), [{ kind: 'enter', cluster, isNew: true }])
})

t.test('a founder waits until the answers of DNS are newer than its start, or for init', async t => {
  const phasesAt = (ttlMs: number, ...times: number[]): string[] => {
    const play = new Play(inDns, { kind: 'no-cluster' })
    return times.map(now => {
      play.now = now
      play.step(resolved(nodes, ttlMs))
      return play.phase
    })
  }
  t.same(phasesAt(5_000, 0, 3_000, 7_999, 8_000), ['discovering', 'discovering', 'discovering', 'bootstrapping'])
  t.same(phasesAt(600_000, 2_999, 3_000), ['discovering', 'bootstrapping'], 'such records follow no deploy')
  const play = new Play(inDns, { kind: 'no-cluster' }, resolved(nodes, 30_000))
  t.match(play.reasons, [/for DNS to show a cluster that may be running/])
  play.step({ kind: 'init' })
  t.equal(play.phase, 'bootstrapping')
})

t.test('a node whose id a moved member has opens its directory again under another one', async t => {
  const found = surveyed({ clusters: [{ clusterId: 'c', addresses: [nodes[3]!.address] }] })
  const play = new Play(inDns, { kind: 'no-cluster' }, resolved(nodes), found)
  t.same(play.step({ kind: 'id-taken', suffix: '7f3a' }), [{ kind: 'rename', id: 'n1-7f3a' }, { kind: 'close' }])
  t.same(play.step({ kind: 'closed' }), [{ kind: 'open', afterMs: 0 }])
})

t.test('learners are no founders', async t => {
  const play = new Play(inDns, { kind: 'no-cluster' }, resolved(nodes))
  t.equal(play.foundersAfter(surveyed({ learners: [nodes[1]!.address] })), 'n1 n3 n4')
  t.equal(new Play({ ...inDns, learner: true }, { kind: 'no-cluster' }).foundersAfter(resolved(nodes)), 'n2 n3 n4')
})

t.test('one ephemeral node begins the cluster, if the backup has no owner', async t => {
  const { id, address } = nodes[1]!
  const options = {
    ...inDns,
    id,
    advertise: address,
    cluster: new Map([[id, address]]),
    ephemeral: true,
    backupTo: 's3://b'
  }
  const read = (vacancy: Vacancy): LifeEvent<number> => ({ kind: 'backup-read', vacancy })
  const play = new Play(options, { kind: 'no-cluster' })
  t.equal(play.foundersAfter(resolved(nodes)), '', 'not before the backup is read')
  t.equal(play.foundersAfter(read({ state: 'taken', reason: 'it has an owner' })), '')
  t.same(play.reasons, ['it has an owner'])
  t.equal(play.foundersAfter(read({ state: 'free' })), 'n1', 'the first node, with the consent of all')
  t.match(play.step(read({ state: 'closed' }))[0], { plan: { needsNoConsent: true, wantedVoters: 3 } })
  t.equal(play.phase, 'bootstrapping', 'any node may claim a closed backup')
  play.step({ kind: 'agreed', cluster })
  t.same(play.step({ kind: 'open-failed', error: new BackupTakenError() }), [{ kind: 'close' }])
  t.same(play.step({ kind: 'closed' }), [{ kind: 'open', afterMs: 0 }], 'the node that loses searches again')
})

t.test('a waiting node joins a cluster as soon as one answers, and none of two', async t => {
  const found = { clusterId: 'c', addresses: [nodes[3]!.address] }
  const play = new Play({ ...inDns, waitForInit: true }, { kind: 'no-cluster' }, resolved(nodes))
  play.step(silence(4))
  t.same([play.phase, play.reasons], ['awaiting-init', ['waiting for 10.0.0.4:7001: no answer']], 'init is not advised')
  play.step(silence())
  t.match(play.reasons, [/^waiting for stretto init/])
  t.same(play.step(surveyed({ clusters: [found] })), [
    { kind: 'join', at: found.addresses, clusterId: 'c', afterMs: 0 }
  ])
  t.same(play.step(surveyed({ clusters: [found, { ...found, clusterId: 'd' }] })), [], 'a request is under way')
  t.same(play.step({ kind: 'refused', obstacle: 'no leader' }), [])
  t.match(play.reasons, [/^2 clusters answer under one name/])
})

t.test('init overrules the addresses that have been silent for a while, as long as a majority answers', async t => {
  const last = { ...inDns, id: 'n5', advertise: nodes[4]!.address, cluster: new Map([['n5', nodes[4]!.address]]) }
  const play = new Play(last, { kind: 'no-cluster' }, resolved(nodes), silence(1, 2))
  play.now = goneAfterMs - 1
  t.equal(play.foundersAfter({ kind: 'init' }), 'n1 n2 n3')
  play.now = goneAfterMs
  t.equal(play.foundersAfter({ kind: 'init' }), 'n3 n4 n5')
  play.step(silence(1, 2, 3))
  t.match(play.step({ kind: 'init' }), [{ plan: { wantedVoters: 3, founders: new Map([['n4', nodes[3]!.address]]) } }])
  play.step(silence(1, 2, 3, 4))
  t.equal(play.foundersAfter({ kind: 'init' }), 'n1 n2 n3', 'one node of three creates no cluster')
})

t.test('what init overrules lapses unless the command repeats its call, and no other node revives it', async t => {
  const play = new Play(listed, { kind: 'no-cluster' }, silence(3))
  play.now = goneAfterMs
  const init = { number: 1, overruled: [nodes[2]!.address] }
  t.match(play.step({ kind: 'init' }), [{ kind: 'bootstrap' }, { kind: 'overrule', init }])
  play.step({ kind: 'init' })
  t.same(play.step({ kind: 'init-lapsed', number: 1 }), [])
  t.equal(play.foundersAfter({ kind: 'init-lapsed', number: 2 }), 'n1 n2 n3')
  t.same(play.step(surveyed({ init: { ...init, number: 2 } })), [])
  t.equal(play.foundersAfter(surveyed({ init: { ...init, number: 3 } })), 'n1 n2')
})

t.test('a call of init is spent once a cluster has answered', async t => {
  const init = { number: 1, overruled: [] }
  const play = new Play({ ...listed, waitForInit: true }, { kind: 'no-cluster' }, surveyed({ init }))
  t.equal(play.phase, 'bootstrapping')
  play.step(surveyed({ init, clusters: [{ clusterId: 'c', addresses: [nodes[2]!.address] }] }))
  play.step(surveyed({ init }))
  play.step({ kind: 'refused', obstacle: 'no answer' })
  t.equal(play.phase, 'awaiting-init')
})

t.test('init also overrules the records that DNS has lacked for a while', async t => {
  const play = new Play(inDns, { kind: 'no-cluster' })
  t.same(play.reasons, ['waiting for an answer of DNS'])
  play.step(resolved(nodes.slice(0, 2)))
  t.equal(play.foundersAfter({ kind: 'init' }), '')
  play.now = goneAfterMs
  t.equal(play.foundersAfter({ kind: 'init' }), 'n1 n2')
})

t.test('a node with --join never creates a cluster', async t => {
  const play = new Play({ ...listed, join: ['10.0.0.9:7001'] })
  t.match(play.step({ kind: 'no-cluster' }), [{ kind: 'join', at: ['10.0.0.9:7001'], clusterId: null }])
  t.same(play.step({ kind: 'init' }), [])
  t.match(play.step({ kind: 'refused', obstacle: 'no answer' }), [{ kind: 'join', afterMs: 500 }])
  t.same(play.reasons, ['waiting to be admitted to the cluster at 10.0.0.9:7001: no answer'])
})

t.test('the third fault within a minute ends the node, also if the data cannot be opened again', async t => {
  const play = new Play(listed, { kind: 'opened', run: 1 }, { kind: 'run-failed', run: 1, error: new Error('I/O') })
  t.same(play.step({ kind: 'closed' }), [{ kind: 'open', afterMs: 0 }])
  play.step({ kind: 'open-failed', error: new OpenError('io', 'the log cannot be opened') })
  t.same(play.step({ kind: 'closed' }), [{ kind: 'open', afterMs: 1_000 }])
  play.step({ kind: 'open-failed', error: new OpenError('io', 'still not') })
  t.same([play.phase, play.reasons], ['ended', ['still not']])
})

t.test('a full disk never ends the node, and a broken invariant always does', async t => {
  const play = new Play(listed)
  for (let run = 1; run <= 10; run++) {
    play.step({ kind: 'opened', run })
    play.step({ kind: 'run-failed', run, error: diskFull })
    t.same(play.step({ kind: 'closed' }), [{ kind: 'await-space' }])
    play.step({ kind: 'space' })
  }
  play.step({ kind: 'opened', run: 11 })
  t.same(play.step({ kind: 'restart', run: 10, cause: 'snapshot' }), [], 'an earlier run ends nothing')
  play.step({ kind: 'run-failed', run: 11, error: new AssertionError('broken') })
  t.equal(play.phase, 'ended')
})

t.test('a node waits for descriptors, however often and in whichever words they are missing', async t => {
  const causes = [
    Object.assign(new Error('refused'), { code: 'EMFILE' }),
    Object.assign(new Error('refused'), { code: 'ENFILE' }),
    new Error("the state cannot be read: ENFILE: file table overflow, open 'a'"),
    new Error('Worker initialization failure: EMFILE'),
    new Error('IO error: log/000005.ldb: Too many open files'),
    new Error('IO error: log/LOCK: Too many open files in system'),
    new Error('IO error: log/CURRENT: No file descriptors available')
  ]
  const play = new Play(listed)
  for (const [run, cause] of causes.entries()) {
    const error = new Error('it has failed', { cause })
    for (const kind of ['open-failed', 'run-failed'] as const) {
      if (kind === 'run-failed') play.step({ kind: 'opened', run })
      play.step({ kind, run, error })
      t.match(play.reasons, ['waiting for free file descriptors'], 'also while the run closes')
      t.same(play.step({ kind: 'closed' }), [{ kind: 'await-descriptors' }], cause.message)
      t.match(play.reasons, ['waiting for free file descriptors'])
      t.same(play.step({ kind: 'descriptors' }), [{ kind: 'open', afterMs: 0 }])
    }
  }
  play.step({ kind: 'open-failed', error: new Error('/EMFILE/too many open files/log: Permission denied') })
  t.equal(play.phase, 'ended', 'a path is no reason')
})

t.test('a node that has had a cluster does not begin empty', async t => {
  const play = new Play(
    listed,
    { kind: 'opened', run: 1 },
    { kind: 'restart', run: 1, cause: 'snapshot' },
    { kind: 'closed' }
  )
  play.step({ kind: 'no-cluster' })
  t.match([play.phase, play.reasons], ['ended', [/^\/data has vanished/]])
})

t.test('a member that is asked to stop between two runs departs with the next one', async t => {
  const betweenRuns = (): Play =>
    new Play(listed, { kind: 'opened', run: 1 }, { kind: 'restart', run: 1, cause: 'snapshot' }, { kind: 'stop' })
  const play = betweenRuns()
  t.same(play.step({ kind: 'closed' }), [{ kind: 'open', afterMs: 0 }])
  t.same(play.step({ kind: 'opened', run: 2 }), [{ kind: 'depart', run: 2 }])
  const failing = betweenRuns()
  failing.step({ kind: 'closed' })
  t.same(failing.step({ kind: 'open-failed', error: diskFull }), [{ kind: 'depart', run: null }])
  const installing = (): Play => new Play(listed, { kind: 'opened', run: 1 }, { kind: 'stop', isInstallingState: true })
  const installed = installing()
  for (const event of [{ kind: 'restart', run: 1, cause: 'snapshot' }, { kind: 'closed' }] as const)
    installed.step(event)
  t.same(installed.step({ kind: 'opened', run: 2 }), [{ kind: 'depart', run: 2 }], 'also while its state is replaced')
  t.same(installing().step({ kind: 'run-failed', run: 1, error: diskFull }), [{ kind: 'depart', run: 1 }])
})

const anyEvent = fc.constantFrom<LifeEvent<number>>(
  ...(['no-cluster', 'init', 'closed', 'space', 'stop', 'close'] as const).map(kind => ({ kind })),
  resolved(nodes),
  resolved([]),
  { kind: 'unresolved', fault: 'timeout' },
  { kind: 'init-lapsed', number: 1 },
  { kind: 'id-taken', suffix: '7f3a' },
  silence(2),
  surveyed({ clusters: [{ clusterId: 'c', addresses: [nodes[1]!.address] }] }),
  { kind: 'agreed', cluster },
  { kind: 'admitted', cluster },
  { kind: 'refused', obstacle: 'no leader' },
  { kind: 'restoring', reason: 'restoring the backup' },
  { kind: 'asking', addresses: ['other:7001'] },
  { kind: 'opened', run: 1 },
  ...[diskFull, new OpenError('io', 'I/O')].flatMap(error => [
    { kind: 'open-failed', error } as const,
    { kind: 'run-failed', run: 1, error } as const
  ]),
  { kind: 'restart', run: 1, cause: 'outdated' },
  { kind: 'expelled', run: 1, error: new Error('removed') }
)

t.test(
  'in any order of events, one directory is open at a time, a stop is final, and each wait has a reason',
  async t => {
    const anyOptions = fc.constantFrom(
      listed,
      inDns,
      { ...inDns, waitForInit: true },
      { ...listed, join: ['10.0.0.9:7001'] }
    )
    fc.assert(
      fc.property(anyOptions, fc.array(anyEvent, { maxLength: 60, size: 'max' }), (options, events) => {
        const play = new Play(options)
        let isOpen = true
        let isStopped = false
        let isAsked = false
        for (const event of events) {
          const hadCluster = play.life.hasCluster
          isStopped ||= (event.kind === 'stop' && !hadCluster) || play.phase === 'stopping' || play.phase === 'ended'
          isAsked ||= event.kind === 'stop'
          for (const { kind } of play.step(event)) {
            if (kind === 'open' && isOpen) return false
            if (kind === 'open' || kind === 'close') isOpen = kind === 'open'
            if (isStopped && !['depart', 'close', 'log-fault'].includes(kind)) return false
            if (isAsked && !['open', 'depart', 'close', 'log-fault'].includes(kind)) return false
            if (hadCluster && ['bootstrap', 'join', 'enter'].includes(kind)) return false
          }
          if ((play.phase === 'serving') !== (play.reasons.length === 0) || (play.phase === 'ended' && isOpen))
            return false
        }
        return true
      }),
      { numRuns: 2_000 }
    )
    t.pass()
  }
)

t.test('a deferred node stands by and stays with its cluster, also when no leader answers', async t => {
  const deferred = { kind: 'deferred', clusterId: 'c' } as const
  const refused = { kind: 'refused', obstacle: 'no leader' } as const
  const joining = { ...listed, cluster: new Map([['n1', listed.advertise]]), join: [nodes[1]!.address] }
  const standby = (): Play => new Play(joining, { kind: 'no-cluster' }, deferred)
  const admitted = standby()
  t.equal(admitted.phase, 'standby')
  admitted.step({ kind: 'admitted', cluster })
  t.equal(admitted.phase, 'opening')

  const play = standby()
  play.now += 60_000
  t.match(play.step(refused), [{ kind: 'join', clusterId: 'c' }])
  t.same([play.phase, play.reasons], ['standby', ['waiting for cluster c, as its client: no leader']])
  play.step(resolved(nodes.slice(0, 3)))
  t.match(play.step(refused), [{ at: [nodes[1]!.address, nodes[2]!.address] }], 'it follows DNS')
  for (const event of [{ kind: 'id-taken', suffix: '7f3a' }, { kind: 'closed' }] as const) play.step(event)
  t.match(play.step({ kind: 'no-cluster' }), [{ kind: 'join', clusterId: 'c' }], 'it does not search with its new id')

  const ephemeral = new Play({ ...joining, ephemeral: true, backupTo: 's3://b' }, { kind: 'no-cluster' }, deferred)
  t.same(ephemeral.step(refused), [{ kind: 'check-end', clusterId: 'c' }])
  t.match(ephemeral.step({ kind: 'end-checked', hasEnded: false }), [{ kind: 'join' }])
  ephemeral.step({ kind: 'end-checked', hasEnded: true })
  t.match([ephemeral.phase, ephemeral.reasons], ['ended', [/closed the backup/]])
})

t.test('a fault during the stop is logged, and nothing follows the end', async t => {
  const error = new Error('the disk fails')
  const play = new Play(listed, { kind: 'opened', run: 1 }, { kind: 'stop' })
  t.strictSame(play.step({ kind: 'run-failed', run: 1, error }), [{ kind: 'log-fault', error }])
  t.strictSame(play.step({ kind: 'close' }), [{ kind: 'close' }])
  t.strictSame([play.step({ kind: 'closed' }), play.phase], [[], 'ended'])
})

t.test('a fault counts for less than a minute', async t => {
  t.strictSame(countFault([0, 1], 59_999), { faultTimes: [0, 1, 59_999], isTooMany: true })
  t.strictSame(countFault([0, 1], 60_000), { faultTimes: [1, 60_000], isTooMany: false })
})

t.test('a restart is logged with its cause', async t => {
  const play = new Play(listed, { kind: 'opened', run: 1 })
  t.match(play.step({ kind: 'restart', run: 1, cause: 'outdated' }), [
    { kind: 'log-restart', event: 'outdated', text: /another copy of this data directory/ },
    { kind: 'close' }
  ])
})

t.test('there is no plan before DNS has answered, whatever the backup shows', async t => {
  const play = new Play({ ...inDns, ephemeral: true, backupTo: 's3://b' }, { kind: 'no-cluster' })
  t.strictSame(play.step({ kind: 'backup-read', vacancy: { state: 'closed' } }), [
    { kind: 'read-backup', afterMs: 1_000 }
  ])
})

t.test('a node that joins says where, and a standby returns to its cluster after a full disk', async t => {
  const at = [nodes[1]!.address]
  const play = new Play({ ...listed, cluster: new Map([['n1', listed.advertise]]), join: at }, { kind: 'no-cluster' })
  t.strictSame(play.reasons, [`waiting to be admitted to the cluster at ${at[0]}`])
  play.step({ kind: 'deferred', clusterId: 'c' })
  for (const event of [{ kind: 'open-failed', error: diskFull }, { kind: 'closed' }, { kind: 'space' }] as const)
    play.step(event)
  t.strictSame(play.step({ kind: 'no-cluster' }), [{ kind: 'join', at, clusterId: 'c', afterMs: 500 }])
  t.equal(play.phase, 'standby')
})
