// `stretto status --hot`: the most active clients and the hottest keys of each node.

import { errorText } from '../../../lib/base/errors/usage-error.ts'
import { formatSize } from '../../../lib/base/text/size-text.ts'
import type { ContendedKey, HotKey, HotKeysReport } from '../../../lib/server/clients/hot-keys.ts'
import { type Output, tableText } from '../output/print.ts'
import type { NodeHttp } from './node-http.ts'

export interface NodeHotKeys {
  readonly id: string
  readonly endpoint: string
  /** Null if the request failed. */
  readonly hot: HotKeysReport | null
  readonly error: string | null
}

export async function fetchHotKeys(
  http: NodeHttp,
  id: string,
  endpoint: string,
  timeoutMs: number
): Promise<NodeHotKeys> {
  try {
    const answer = (await http.getJson(endpoint, '/hot', timeoutMs)) as HotKeysReport | { readonly error: string }
    if ('error' in answer) throw new Error(answer.error)
    return { id, endpoint, hot: answer, error: null }
  } catch (error) {
    return { id, endpoint, hot: null, error: errorText(error) }
  }
}

export async function formatHotKeys(nodes: readonly NodeHotKeys[], output: Output): Promise<string> {
  if (output !== 'table') {
    return nodes
      .map(({ id, endpoint, hot, error }) => JSON.stringify({ id, endpoint, ...(hot ?? { error }) }))
      .join('\n')
  }
  const clients = nodes.flatMap(({ id, hot }) =>
    (hot?.clients ?? []).map(each => [
      id,
      each.client,
      each.address,
      each.operationsPerSecond,
      formatSize(Math.round(each.bytesPerSecond))
    ])
  )
  const keys = nodes.flatMap(({ id, hot }) =>
    (hot?.keys ?? []).map(key => [id, nameOf(key), key.readsPerSecond, key.writesPerSecond, key.watchers])
  )
  const contended = nodes.flatMap(({ id, hot }) =>
    (hot?.contended ?? []).map(key => [id, nameOf(key), key.conflictsPerSecond])
  )
  const silent = nodes.filter(({ hot }) => hot === null).map(({ id, error }) => `${id}: ${error}`)
  return [
    await tableText(['node', 'client', 'address', 'operations/s', 'bytes/s'], clients),
    await tableText(['node', 'key', 'reads/s', 'writes/s', 'watchers'], keys),
    ...(contended.length === 0 ? [] : [await tableText(['node', 'contended key', 'conflicts/s'], contended)]),
    ...silent
  ].join('\n')
}

function nameOf({ key, keyBase64, cut }: HotKey | ContendedKey): string {
  return `${key ?? `${keyBase64} (base64)`}${cut === true ? '...' : ''}`
}
