// What a restored or recovered cluster was created from.
// It is a setting of the state, so every later member has it too.
import { jsonBytes, jsonValue } from '../base/json-bytes.ts'
import type { Index } from '../raft/types.ts'

export interface ClusterOrigin {
  /** The cluster whose data this one began with. */
  readonly cluster: string
  /** The last record of that cluster that it began with. */
  readonly index: Index
  /** The clusters whose continuous backup this one may continue once they stop, newest first. A copy has none. */
  readonly replaces: readonly string[]
}

const originSetting = 'origin'
/** A cluster may be recovered again before it has claimed the backup, so a few earlier ones are remembered. */
const replacedMax = 8

/** Null for a cluster that began empty. */
export function readClusterOrigin(settings: ReadonlyMap<string, Uint8Array>): ClusterOrigin | null {
  const bytes = settings.get(originSetting)
  return bytes === undefined ? null : (jsonValue(bytes) as ClusterOrigin)
}

/** The settings of a new cluster that is created from a state with these settings. */
export function withClusterOrigin(
  settings: ReadonlyMap<string, Uint8Array>,
  { cluster, index, replaces }: ClusterOrigin
): Map<string, Uint8Array> {
  // A copy does not replace its source, so it must not replace the predecessors of that source either.
  const inherited = replaces.length === 0 ? [] : (readClusterOrigin(settings)?.replaces ?? [])
  const all = [...new Set([...replaces, ...inherited])].slice(0, replacedMax)
  const bytes = jsonBytes({ cluster, index, replaces: all })
  return new Map([...settings, [originSetting, bytes]])
}
