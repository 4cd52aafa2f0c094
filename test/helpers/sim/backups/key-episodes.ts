// What happens to an encrypted backup: its key changes, a cluster has the wrong one, and somebody alters its objects.

import { withEncryption } from '../../../../lib/backup/objects/encrypted-store.ts'
import { readBackupHead, readLineage, writeBackupHead } from '../../../../lib/backup/objects/lineage.ts'
import { logName, readLogNames } from '../../../../lib/backup/objects/object-names.ts'
import { reencryptObjects } from '../../../../lib/backup/reencrypt.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { type BackupKeys, isWrittenWith } from '../../../../lib/storage/backup/encryption.ts'
import type { BackedUpCluster } from './backed-up-cluster.ts'
import { type BackupHistory, invariant } from './backup-history.ts'

const refusal = /is encrypted|is not encrypted|is corrupt|by a newer version/

/**
 * The operator introduces the first key or the next one in rolling deploys, while the nodes lead in turn. `interrupt`
 * may lose the cluster between two restarts, and resolves with whether the run goes on.
 */
export async function changeKey(history: BackupHistory, interrupt: () => Promise<boolean>): Promise<boolean> {
  const { shared, random } = history
  const [[old = null], key] = [shared.keys, history.newKey()]
  const deploy = async (...keys: BackupKeys): Promise<boolean> => {
    shared.keys = keys
    for (const node of history.current.nodes) {
      if (random.chance(0.7)) await history.finish(node.stop())
      else node.crash()
      node.start()
      await history.pass(random.below(2_000))
      if (random.chance(0.1)) return await interrupt()
    }
    return true
  }
  // Without the first deploy, a leader that is not restarted yet cannot continue the backup.
  if (random.chance(0.7) && !(await deploy(old, key))) return false
  if (!(await deploy(key, old))) return false
  await history.awaitRestorable()
  // A request of a stopped node may still arrive.
  await history.pass(2_000)
  await history.awaitRestorable()
  await history.finish(reencryptObjects(history.connectOperator(), shared.keys, shared.fillRandom, () => {}))
  const others = [...shared.bucket.objects].filter(([name, bytes]) => !isWrittenWith(key, name, bytes))
  check(others.length === 0, invariant, () => `${others[0]![0]} still has the earlier key`)
  return await deploy(key)
}

/** A new cluster without the key neither serves nor writes. */
export async function startWithWrongKey(history: BackupHistory): Promise<void> {
  const { shared, random } = history
  const { keys, bucket } = shared
  await loseAndSettle(history)
  const before = new Map(bucket.objects)
  const candidates = [[history.newKey()], ...(keys[0] === null ? [] : [[null], [history.newKey(), null]])]
  shared.keys = candidates[random.below(candidates.length)]!
  const next = await startUntilRefused(history)
  shared.keys = keys
  check(!next.isReady, invariant, () => 'a cluster without the key serves')
  history.lose(next)
  const written = [...bucket.objects].find(([name, bytes]) => before.get(name) !== bytes)
  check(written === undefined, invariant, () => `a cluster without the key has written ${written![0]}`)
}

/**
 * All disks are lost, and somebody without the key changes the bucket. Resolves with the next cluster if that serves
 * nevertheless, and with null if it refuses. The change is undone in both cases.
 */
export async function startAfterForgery(history: BackupHistory, forgery: Forgery): Promise<BackedUpCluster | null> {
  const { objects } = history.shared.bucket
  await loseAndSettle(history)
  const before = new Map(objects)
  await forgeries[forgery](history)
  const changed = [...new Set([...before.keys(), ...objects.keys()])].filter(
    name => before.get(name) !== objects.get(name)
  )
  const forged = new Map(objects)
  history.shared.log(`${forgery}: ${changed.join(' ')}`)
  const next = await startUntilRefused(history)
  const serves = next.isReady
  if (!serves) {
    history.lose(next)
    await history.pass(1_000)
  }
  for (const name of changed.filter(each => objects.get(each) === forged.get(each))) {
    if (before.has(name)) objects.set(name, before.get(name)!)
    else objects.delete(name)
  }
  return serves ? next : null
}

export type Forgery = keyof typeof forgeries

const forgeries = {
  async flippedBit(history) {
    const [name, bytes] = pickObject(history)
    const at = history.random.below(bytes.length)
    history.shared.bucket.objects.set(
      name,
      Uint8Array.from(bytes, (byte, each) => (each === at ? byte ^ 1 : byte))
    )
  },

  async truncation(history) {
    const [name, bytes] = pickObject(history)
    history.shared.bucket.objects.set(name, bytes.subarray(0, history.random.below(bytes.length)))
  },

  async swap(history) {
    const [[name, bytes], [otherName, otherBytes]] = [pickObject(history), pickObject(history)]
    history.shared.bucket.objects.set(name, otherBytes).set(otherName, bytes)
  },

  /** The last object of the log also appears under a name that continues it. */
  async inventedName(history) {
    const { objects } = history.shared.bucket
    const owner = (await readLineage(history.reader)).at(-1)!
    const last = readLogNames(await history.reader.list(`${owner.cluster}/`)).at(-1)
    if (last === undefined) return
    const next = { ...last, first: last.index + 1, index: last.index + 1, previousChain: last.chain }
    objects.set(logName(owner, next), objects.get(last.name)!)
  },

  plainHead: history => hideLog(history, null),
  headWithOtherKey: history => hideLog(history, history.newKey())
} satisfies Record<string, (history: BackupHistory) => Promise<void>>

export const allForgeries = Object.keys(forgeries) as readonly Forgery[]

/** Removes the log, and writes a head that does not miss it. A plain backup would be restored without these writes. */
async function hideLog(history: BackupHistory, key: Uint8Array | null): Promise<void> {
  const { reader, shared } = history
  const owner = (await readLineage(reader)).at(-1)!
  const head = { ...(await readBackupHead(reader, owner))!, promised: 0, restorable: null }
  await writeBackupHead(withEncryption(history.rawReader, [key], shared.fillRandom), owner, head)
  for (const { name } of readLogNames(await reader.list(`${owner.cluster}/`))) shared.bucket.objects.delete(name)
}

/** Mostly one that the next restore needs. */
function pickObject({ shared, random }: BackupHistory): readonly [name: string, bytes: Uint8Array] {
  const all = [...shared.bucket.objects]
  const small = all.filter(([name]) => /^owner\/|head$|^restoring$/.test(name))
  const objects = [all, all.slice(-5), small][random.below(3)]!
  return objects[random.below(objects.length)]!
}

async function loseAndSettle(history: BackupHistory): Promise<void> {
  await history.awaitRestorable()
  history.lose()
  await history.pass(2_000)
}

async function startUntilRefused(history: BackupHistory): Promise<BackedUpCluster> {
  const next = history.create(history.options.nodes)
  next.expectedFailure = refusal
  const isRefused = (): boolean =>
    next.nodes.some(
      ({ waitReason, failure }) => failure !== null || refusal.test(waitReason) || waitReason.includes('is incomplete')
    )
  await history.until('the new cluster serves, or says why not', () => next.isReady || isRefused())
  return next
}
