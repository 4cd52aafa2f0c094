// The simulator's bucket behind an HTTP server on loopback, for tests of what a real service may answer.
import { once } from 'node:events'
import { createServer, type IncomingMessage, type OutgoingHttpHeaders, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'
import type { Test } from 'tap'
import type { S3Answer, S3Request } from '../../../lib/backup/stores/s3-store.ts'
import { MemoryBucket } from '../sim/object-store.ts'

type Answer = S3Answer & { readonly headers?: OutgoingHttpHeaders }

export class LoopbackBucket extends MemoryBucket {
  readonly requests: S3Request[] = []
  /** Answers a request in place of the bucket, unless it returns null. */
  intercept: (request: S3Request) => Answer | null | Promise<Answer | null> = () => null
  variables: Readonly<Record<string, string>> = {}

  static async start(t: Test): Promise<LoopbackBucket> {
    const bucket = new LoopbackBucket()
    const serve = async (incoming: IncomingMessage, response: ServerResponse): Promise<void> => {
      const { pathname, searchParams } = new URL(incoming.url!, 'http://bucket')
      const request: S3Request = {
        method: incoming.method as S3Request['method'],
        key: decodeURIComponent(pathname.split('/').slice(2).join('/')),
        headers: incoming.headers as Record<string, string>,
        body: await buffer(incoming).catch(() => new Uint8Array()),
        ...((searchParams.has('list-type') || searchParams.has('versioning')) && {
          query: Object.fromEntries(searchParams)
        })
      }
      bucket.requests.push(request)
      const answer: Answer = (await bucket.intercept(request)) ?? bucket.answer(request)
      response.writeHead(answer.status, answer.headers).end(answer.bytes)
    }
    const server = createServer((incoming, response) => void serve(incoming, response))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    t.teardown(() => server.close().closeAllConnections())
    const { port } = server.address() as AddressInfo
    bucket.variables = {
      AWS_ACCESS_KEY_ID: 'key',
      AWS_SECRET_ACCESS_KEY: 'secret',
      AWS_ENDPOINT_URL: `http://127.0.0.1:${port}`
    }
    return bucket
  }
}
