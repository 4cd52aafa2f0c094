// Bugs by which the recipes of the manual need a person after all: in the embedded layer, with credentials and keys
// that stay wrong, and when a platform moves the traffic long before it sends SIGTERM.
import type { Mutant } from './mutant.ts'
import { foundBy } from './small-clusters.ts'

const follow = 'lib/embedded/follow-own-node.ts'
const handover = 'lib/embedded/handover/handover-server.ts'
const health = 'lib/node/backup/backup-health.ts'
const headKeeper = 'lib/backup/upload/head-keeper.ts'
const lastUpload = 'lib/backup/upload/last-upload.ts'
const plan = 'lib/network/bootstrap-plan.ts'
const policy = 'lib/embedded/handover/handover-policy.ts'
const relay = 'lib/backup/access/relay-client.ts'
const request = 'lib/backup/lease/handover-request.ts'
const selection = 'lib/raft/voter-selection.ts'

const oneRestore = foundBy('restores/one-restore-is-enough', 'IL13', 'IL1')
const credentials = foundBy('backup/new-credentials-end-an-outage', 'IL1')
const wrongKey = foundBy('backup/wrong-key-does-no-harm', 'IV3')
const votes = foundBy('deploys/votes-follow-the-bucket', 'IV3')
const visitors = foundBy('backup-lease/backup-follows-the-visitors', 'IL13')
const loan = foundBy('backup-lease/program-starts-beside-the-owner', 'IL13', 'IL1')
const quietLoan = foundBy('deploys/loan-retires-no-instance', 'IL13')
const revisions = foundBy('backup/backup-passes-idle-revisions', 'IL13')
const streams = foundBy('backup/streams-follow-the-backup', 'IL13')
const emptied = foundBy('backup/emptied-bucket-proves-nothing', 'IB3', 'IB1')
const lastRecords = foundBy('restores/survivor-keeps-the-end-of-its-log', 'ID9', 'IL1')
const stop = foundBy('restores/stop-during-a-restore-closes-it', 'IL1')
const deadAddress = foundBy('discovery/dead-listed-address-is-given-up', 'IL1', 'IB1')

export const recipes: readonly Mutant[] = [
  oneRestore(
    'exits-although-its-client-has-had-no-answer',
    'lib/client/connection/seen-state.ts',
    'seenIndex > 0 || seenRevision > 0',
    'true'
  ),
  oneRestore('client-stays-with-an-ended-cluster', follow, 'hasHadAnswer(client) || (active', 'true || (active'),
  oneRestore('restores-for-a-client-that-cannot-follow', follow, 'node.onEntering(check)', ''),
  credentials('uses-no-other-node-for-the-bucket', relay, "outcome.kind === 'cut-off'", 'false'),
  credentials(
    'overlooks-an-unlisted-node-with-the-bucket',
    'lib/backup/access/assemble-access.ts',
    '...newcomers.addresses,',
    ''
  ),
  foundBy('discovery/restarted-nodes-find-an-unlisted-relay', 'IL1')(
    'introduces-itself-only-until-it-is-admitted',
    'lib/backup/access/newcomers.ts',
    '&& !hasLeader()',
    '&& voters().length === 0'
  ),
  foundBy('discovery/relay-is-found-before-dns-lists-it', 'IL1')(
    'relies-on-dns-to-be-found',
    'lib/cluster/life-cycle/supervisor.ts',
    ', ...this.addresses.inDns]',
    ']'
  ),
  foundBy('backup-lease/new-leader-outlasts-a-hanging-renewal', 'IL1')(
    'waits-for-a-hanging-renewal',
    headKeeper,
    '() => this.#hedgeRenewal()',
    '() => {}'
  ),
  foundBy('discovery/unlisted-leader-finds-an-unlisted-relay', 'IL1')(
    'ignores-the-addresses-that-other-nodes-know',
    relay,
    'this.#referrals.set(address, others)',
    'others'
  ),
  foundBy('discovery/relayed-node-writes-nothing-itself', 'IL1')(
    'writes-with-a-wrong-key',
    relay,
    'this.#dependsOnRelay = true',
    ''
  ),
  wrongKey('gives-a-vote-to-a-wrong-key', selection, ' && !cannotKeepData(key, view)', ''),
  wrongKey('passes-a-deploy-with-a-wrong-key', health, 'this.#verdict?.isOutage === true', 'true'),
  votes(
    'moves-a-vote-during-an-outage',
    health,
    "if (state !== 'failing') return state === 'impaired'",
    "if (state !== 'untested') return state !== 'able'"
  ),
  votes('leaves-a-vote-without-the-bucket', selection, 'lacksBackup?.(key) === true ? count : 0', '0'),
  votes('leads-without-the-bucket', 'lib/node/health/leadership-transfer.ts', 'if (impairment !== null)', 'if (false)'),
  visitors(
    'keeps-the-backup-until-sigterm',
    policy,
    "if (demand === 'calls' && visitedAt !== null) return false",
    'return false'
  ),
  visitors(
    'keeps-the-backup-for-background-work',
    policy,
    "demand === 'calls' ? calledAt : visitedAt",
    'calledAt && now'
  ),
  visitors('takes-the-backup-back-without-end', policy, 'const quietGrowth = 4', 'const quietGrowth = 1'),
  visitors('delays-a-deploy-after-a-smoke-test', policy, 'const promptHandovers = 3', 'const promptHandovers = 1'),
  visitors('claims-to-live-although-it-cannot-read', headKeeper, 'this.#hasLookFailed && ', 'false && '),
  foundBy('backup-lease/backup-follows-the-visitors', 'IL1')(
    'never-stops-without-a-listing',
    lastUpload,
    '++failures < attemptsWithListing',
    'true'
  ),
  visitors(
    'hands-the-backup-to-another-secret',
    request,
    ' || claimRefusal(store.url, owner, head, claimant) !== null',
    ''
  ),
  foundBy('backup-lease/unready-owner-hands-over', 'IL1')(
    'keeps-the-backup-while-it-is-not-ready',
    handover,
    "role === 'leader'",
    'server.status().ready'
  ),
  visitors('exits-after-a-handover', handover, 'client.leaveCluster()', ''),
  loan('lends-no-backup-for-a-start', policy, "demand === 'start' && handovers === 0", 'false'),
  loan('returns-a-loan-before-it-listens', policy, 'const loanMsMax = 15_000', 'const loanMsMax = 0'),
  loan('keeps-a-loan-for-its-own-visitors', handover, 'this.#hasBorrowed = true', ''),
  loan('stops-before-a-loan-returns', handover, 'const returnMsMax = 15_000', 'const returnMsMax = 0'),
  quietLoan('lender-ignores-a-cancelled-deploy', policy, 'now - since < deployMsMax', 'false'),
  quietLoan('returned-loan-retires-the-borrower', policy, 'hasBorrowed && visitedAt === null', 'false'),
  loan('lends-again-without-a-pause', policy, 'const loanPauseMs = 5_000', 'const loanPauseMs = 0'),
  loan('hides-the-end-of-a-loan', handover, ' && expiry === null', ''),
  revisions('ignores-a-reservation', request, 'return !isOwn && ', 'return false && '),
  revisions('retired-revision-starts-a-node', handover, 'if (isNeeded) await', 'await'),
  revisions('retired-revision-keeps-its-node', handover, '!isNeeded && ', 'false && '),
  foundBy('deploys/crash-in-a-deploy-causes-no-error', 'IL13')(
    'waits-a-minute-for-a-crashed-revision',
    'lib/backup/lease/owner-watch.ts',
    ' && !isIsolated',
    ''
  ),
  streams('leaves-a-stream-silent', handover, "if (demand === 'visitors') return", 'return'),
  streams('ends-a-stream-during-a-loan', handover, "if (demand === 'visitors') return", ''),
  foundBy('restores/killed-restorer-joins-the-next-one', 'IL1', 'StrettoError: there is a log, but the metadata')(
    'keeps-the-log-of-an-unfinished-restore',
    'lib/node/run/open-directory.ts',
    'parts.beginLog !== undefined',
    'false'
  ),
  emptied(
    'takes-an-emptied-bucket-for-a-free-one',
    'lib/backup/lease/backup-vacancy.ts',
    'mayRun ? known : undefined',
    'undefined'
  ),
  emptied('overlooks-a-claim-of-its-own-generation', headKeeper, 'later ?? usurper', 'later'),
  emptied('overlooks-the-owner-of-an-emptied-bucket', headKeeper, 'mayHaveBeenEmptied || ', ''),
  emptied('overlooks-that-owner-without-listings', headKeeper, 'newest > generation.number || ', ''),
  foundBy('backup/joining-instances-share-no-object', 'IL11')(
    'each-member-writes-the-hint',
    headKeeper,
    "role === 'leader' || isOnlyVoter(membership, self)",
    'true'
  ),
  stop(
    'leaves-its-claim-open-at-a-stop',
    'lib/backup/lease/take-backup.ts',
    'claimed.cluster), true)',
    'claimed.cluster), false)'
  ),
  stop(
    'stops-before-it-has-closed-its-claim',
    'lib/cluster/life-cycle/phases.ts',
    'isNew && beginsAlone(options)',
    'false'
  ),
  deadAddress('waits-for-a-dead-listed-address', plan, 'mayRun.length < 2', 'mayRun.length < 1'),
  deadAddress('gives-up-a-majority-that-is-cut-off', plan, 'mayRun.length < 2', 'true'),
  foundBy('deploys/ephemeral-log-fits-a-container', 'IL13')(
    'keeps-a-long-log-in-a-container',
    'lib/options/options.ts',
    "isOn('ephemeral', values) && !values.has('history')",
    'false'
  ),
  lastRecords('loses-a-write-that-a-survivor-has', lastUpload, 'last <= parent.index) return', 'true) return'),
  lastRecords(
    'uploads-records-that-were-replaced',
    lastUpload,
    ' || end.chain !== (await chainAt(runtime, end.index))',
    ''
  )
]
