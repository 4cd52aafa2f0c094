// GET /snapshot: streams a backup of the cluster, limited by the node's snapshot rate and by the speed of the reader.
import type { IncomingMessage, ServerResponse } from 'node:http'
import { pipeline } from 'node:stream/promises'
import type { OpenBackup } from '../../backup/full/create-backup.ts'
import { systemErrorCode } from '../../base/errors/usage-error.ts'
import type { FaultReport } from '../../base/process/guard.ts'
import { reply, replyWithError } from './reply.ts'

/** Interim responses keep the connection alive while the state is read: clients give up after a minute without data. */
const interimEveryMs = 30_000

/** Begins a backup; null while the node does not serve requests. */
export type BackupOpener = () => Promise<OpenBackup> | null

/**
 * Answers GET alone. `open` rejects if the node does not serve requests. `authorize` is called when the backup is open,
 * and rejects if the client may not have it.
 */
export function createBackupHttp(
  open: () => Promise<OpenBackup>,
  authorize: (request: IncomingMessage) => Promise<void>,
  report: FaultReport
) {
  return async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    if (request.method !== 'GET') {
      const body = { error: 'method not allowed: use GET' }
      return reply(request, response, { status: 405, headers: { allow: 'GET' }, body })
    }
    // HTTP/1.0 has no interim responses.
    const keepAlive = (): void => {
      if (request.httpVersion !== '1.0') response.writeProcessing()
    }
    const interim = setInterval(keepAlive, interimEveryMs)
    try {
      const backup = await open().finally(() => clearInterval(interim))
      try {
        await authorize(request)
        await send(response, backup).catch((error: Error) => report(brokenOff(error)))
      } finally {
        backup.close()
      }
    } catch (error) {
      replyWithError(request, response, error, report)
    }
  }
}

function brokenOff(cause: Error): Error {
  const hasLeft = systemErrorCode(cause) === 'ERR_STREAM_PREMATURE_CLOSE'
  return new Error(`a backup was interrupted: ${hasLeft ? 'its client has disconnected' : cause.message}`, { cause })
}

/** Stops if the client disconnects. `content-length` lets the client detect a truncated file. */
async function send(response: ServerResponse, backup: OpenBackup): Promise<void> {
  response.statusCode = 200
  response.setHeader('content-type', 'application/octet-stream')
  response.setHeader('content-length', backup.size)
  await pipeline(backup.pieces(), response)
}
