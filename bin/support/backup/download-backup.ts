// Downloads a backup of a running cluster from the first node that provides it.
import type { IncomingMessage } from 'node:http'
import type { Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { errorText } from '../../../lib/base/errors/usage-error.ts'
import { checkBackup, encryptBackup } from '../../../lib/offline/backup-file.ts'
import type { NodeHttp } from '../cluster/node-http.ts'
import { CommandError, exitCode } from '../process/exit-code.ts'

export interface DownloadOptions {
  readonly nodes: NodeHttp
  /** Longest time without data. */
  readonly timeoutMs: number
  readonly signal: AbortSignal
  /** Encrypts what the target gets; null for no encryption. */
  readonly key: Uint8Array | null
  /** Called for each attempt. */
  readonly createTarget: () => Writable
}

/** @throws StrettoError CORRUPT if the backup is corrupt */
export async function downloadBackup({ nodes, timeoutMs, signal, key, createTarget }: DownloadOptions): Promise<void> {
  const faults: string[] = []
  for (const endpoint of nodes.endpoints) {
    const answer = await nodes
      .ask(endpoint, () => ask(nodes, endpoint, timeoutMs, signal))
      .catch((error: Error) => error)
    signal.throwIfAborted()
    if (answer instanceof Error) {
      faults.push(`${endpoint}: ${errorText(answer)}`)
      continue
    }
    const target = createTarget()
    const isStandardOutput = target === process.stdout
    try {
      await pipeline(answer, checkBackup, pieces => encryptBackup(pieces, key), target, {
        signal,
        end: !isStandardOutput
      })
      return
    } catch (error) {
      signal.throwIfAborted()
      if (error instanceof Error && 'syscall' in error && error.syscall !== 'read') throw error
      faults.push(`${endpoint}: the download was interrupted (${errorText(error)})`)
      // What has been printed cannot be taken back.
      if (isStandardOutput) break
    }
  }
  if (nodes.refusal !== null) throw nodes.refusal
  throw new CommandError(exitCode.unavailable, `no node provided a backup: ${faults.join('; ')}`)
}

function ask(nodes: NodeHttp, endpoint: string, timeoutMs: number, signal: AbortSignal): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const respond = (response: IncomingMessage): void => {
      if (response.statusCode === 200) return resolve(response)
      let text = ''
      response.setEncoding('utf8').on('data', (piece: string) => {
        if (text.length < 4_096) text += piece
      })
      response.on('error', reject)
      response.on('end', () => reject(nodes.errorOf(response, reasonIn(text))))
    }
    const request = nodes.get(endpoint, '/snapshot', respond, reject, { timeoutMs })
    signal.addEventListener('abort', () => request.destroy(), { once: true })
  })
}

function reasonIn(text: string): string {
  try {
    const body: unknown = JSON.parse(text)
    if (typeof body === 'object' && body !== null && 'error' in body) return String(body.error)
  } catch {
    // Not an error response of a node.
  }
  return 'not a stretto node'
}
