// Bugs in the start and the stop of nodes, which the simulated platform finds.
import { type Mutant, without } from './mutant.ts'

export const lifeCycle: readonly Mutant[] = [
  {
    name: 'hands-over-leadership-before-the-votes',
    invariant: 'IL1',
    also: [],
    patches: [
      {
        file: 'lib/node/health/voter-policy.ts',
        find: 'if (target === null ||',
        replace: 'if (target === null || isStopping ||'
      }
    ],
    by: { scenario: 'deploys/deploys-keep-majority' }
  },
  {
    name: 'releases-a-voter-before-it-is-replaced',
    invariant: 'IL1',
    also: [],
    patches: [
      {
        file: 'lib/node/health/voter-policy.ts',
        find: "if (this.#isBusy) return 'the voters are being changed'",
        replace: 'if (kind === question.release) return null'
      }
    ],
    by: { scenario: 'deploys/deploys-keep-majority' }
  },
  {
    name: 'takes-silence-for-no-cluster',
    invariant: 'IB1',
    also: [],
    patches: [
      {
        file: 'lib/network/bootstrap-contacts.ts',
        find: 'contact.silentSince ??= this.#identity.env.now()',
        replace: 'contact.consents = true\ncontact.silentSince ??= this.#identity.env.now()'
      }
    ],
    by: { scenario: 'discovery/cut-zone-waits' }
  },
  {
    name: 'trusts-an-outdated-answer-of-dns',
    invariant: 'IB1',
    also: [],
    patches: [{ file: 'lib/cluster/life-cycle/discovery.ts', find: '!freshness.isCurrent &&', replace: 'false &&' }],
    by: { scenario: 'discovery/reused-addresses-find-their-cluster' }
  },
  {
    name: 'joins-no-cluster-while-it-waits-for-init',
    invariant: 'IL1',
    also: [],
    patches: [
      {
        file: 'lib/cluster/life-cycle/phases.ts',
        find: 'if (cluster === undefined || another !== undefined)',
        replace: "if (cluster === undefined || phase.name === 'awaiting-init')"
      }
    ],
    by: { scenario: 'discovery/cut-zone-needs-no-init' }
  },
  {
    name: 'advises-init-while-an-address-is-silent',
    invariant: 'IB2',
    also: [],
    patches: [without('lib/cluster/life-cycle/discovery.ts', 'if (reasons.length > 0) return reasons')],
    by: { scenario: 'discovery/cut-zone-needs-no-init' }
  },
  {
    name: 'ignores-zones',
    invariant: 'IV1',
    also: [],
    patches: [
      {
        file: 'lib/raft/voter-selection.ts',
        find: 'profileOf(voter).zone === profileOf(key).zone',
        replace: 'voter === key'
      }
    ],
    by: { scenario: 'deploys/votes-spread-over-zones' }
  },
  {
    name: 'makes-a-learner-a-founder',
    invariant: 'IV2',
    also: [],
    patches: [{ file: 'lib/cluster/life-cycle/discovery.ts', find: '!learners.includes(address)', replace: 'true' }],
    by: { scenario: 'deploys/votes-spread-over-zones' }
  },
  {
    name: 'ephemeral-voter-keeps-its-vote',
    invariant: 'IL1',
    also: [],
    patches: [
      {
        file: 'lib/raft/voter-selection.ts',
        find: 'health.isStopping(key) && profileOf(key).isEphemeral',
        replace: 'false'
      }
    ],
    by: { scenario: 'restores/scaling-to-zero-loses-no-write' }
  },
  {
    name: 'acknowledges-writes-during-the-last-upload',
    invariant: 'ID1',
    also: ['IL1'],
    patches: [
      { file: 'lib/node/run/departure.ts', find: 'node.run.isSealed = true', replace: 'return' },
      { file: 'lib/backup/upload/last-upload.ts', find: "heads.note({ kind: 'released' })", replace: '' }
    ],
    by: { scenario: 'backup/last-upload-repeats-a-request' }
  },
  {
    name: 'last-voter-gives-up-its-upload',
    invariant: 'ID1',
    also: [],
    patches: [
      {
        file: 'lib/backup/upload/uploader.ts',
        find: 'current !== null && this.#heads.lease !== null && hasVote(current.node)',
        replace: 'false'
      }
    ],
    by: { scenario: 'restores/scaling-to-zero-loses-no-write' }
  },
  {
    name: 'waits-for-the-node-that-has-claimed-the-backup',
    invariant: 'IL1',
    also: [],
    patches: [{ file: 'lib/backup/start/cold-start.ts', find: 'new BackupTakenError()', replace: 'new Error()' }],
    by: { scenario: 'restores/scaling-to-zero-loses-no-write' }
  },
  {
    name: 'overlooks-the-full-backup-of-its-last-upload',
    invariant: 'IL1',
    also: [],
    patches: [
      {
        file: 'lib/backup/upload/survey.ts',
        find: 'const start = base && startOf(base, trusted)',
        replace: "const start = (scope.kind === 'quick' ? reported : null) ?? (base && startOf(base, trusted))"
      }
    ],
    by: { scenario: 'restores/scaling-to-zero-loses-no-write' }
  },
  {
    name: 'serves-from-the-disk-of-an-ended-cluster',
    invariant: 'IB1',
    also: [],
    patches: [{ file: 'lib/backup/start/cold-start.ts', find: '&& { isObsolete }', replace: '&& {}' }],
    by: { scenario: 'backup-lease/old-disk-begins-no-second-cluster' }
  },
  {
    name: 'serves-from-the-disk-of-a-replaced-cluster',
    invariant: 'IB1',
    also: [],
    patches: [
      {
        file: 'lib/backup/start/old-directory.ts',
        find: 'owner!.number === own!.number ||',
        replace: 'true ||'
      }
    ],
    by: { scenario: 'backup-lease/old-disk-begins-no-second-cluster' }
  },
  {
    name: 'trusts-the-commit-index-of-a-new-leader',
    invariant: 'ID1',
    also: [],
    patches: [{ file: 'lib/node/run/node-runtime.ts', find: ' && committed.term === term', replace: '' }],
    by: { scenario: 'deploys/ready-node-has-the-committed-log' }
  },
  {
    name: 'stops-between-two-runs-with-its-vote',
    invariant: 'IL1',
    also: [],
    patches: [{ file: 'lib/cluster/life-cycle/phases.ts', find: '= opensRun || ', replace: '= ' }],
    by: { scenario: 'deploys/stop-between-runs-passes-the-vote' }
  },
  {
    name: 'departs-before-it-has-connected',
    invariant: 'IL1',
    also: [],
    patches: [{ file: 'lib/node/run/departure.ts', find: 'now >= connectsUntil && ', replace: '' }],
    by: { scenario: 'deploys/stop-between-runs-passes-the-vote' }
  },
  {
    name: 'learner-outlives-its-cluster',
    invariant: 'IL1',
    also: [],
    patches: [
      {
        file: 'lib/cluster/membership/upkeep.ts',
        find: 'await survival.review(this.#parts.runtime, () => this.#isDeserted())',
        replace: 'null'
      }
    ],
    by: { scenario: 'restores/scaling-to-zero-loses-no-write' }
  }
]
