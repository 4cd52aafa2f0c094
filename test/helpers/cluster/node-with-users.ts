// A node with the users root and eve, served in the process of the test.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pino } from 'pino'
import type { Test } from 'tap'
import { freePorts } from '../../../bin/support/cluster/local-cluster.ts'
import { type Client, connect } from '../../../lib/client/client.ts'
import { makePeerSecret } from '../../../lib/options/peer-secret.ts'
import { locateNode } from '../../../lib/server/locate-node.ts'
import { type Server, startServer } from '../../../lib/server/server.ts'

interface Line {
  readonly event?: string
  readonly [name: string]: unknown
}

export class NodeWithUsers {
  readonly lines: Line[] = []
  readonly address: string
  readonly #t: Test

  private constructor(t: Test, address: string) {
    this.#t = t
    this.address = address
  }

  /** A node with root, and eve, who may use `a/`. */
  static async start(t: Test, flags: Readonly<Record<string, string>> = {}): Promise<NodeWithUsers> {
    const directory = mkdtempSync(join(tmpdir(), 'stretto-auth-'))
    t.teardown(() => rmSync(directory, { recursive: true, force: true }))
    const [port] = await freePorts(1)
    const harness = new NodeWithUsers(t, `127.0.0.1:${port}`)
    const secret = join(directory, 'peer-secret')
    makePeerSecret(secret)
    const own = {
      listen: harness.address,
      'data-dir': join(directory, 'data'),
      'peer-secret-file': secret,
      ballast: '0'
    }
    const options = await locateNode({
      flags: { ...own, ...flags },
      env: {},
      directory: directory
    })
    const log = pino({ base: null }, { write: text => harness.lines.push(JSON.parse(text) as Line) })
    const server: Server = await startServer(options, log)
    t.teardown(() => server.stop())
    const { auth } = harness.client()
    await auth.addUser('root', 'secret')
    await auth.addUser('eve', 'pass:word')
    await auth.addRole('own')
    await auth.grantPermission('own', 'readwrite', { prefix: 'a/' })
    await auth.grantRole('eve', 'own')
    await auth.grantRole('root', 'root')
    await auth.enable()
    return harness
  }

  client(login: { user?: string; password?: string; token?: string } = {}): Client {
    const client = connect([this.address], { timeout: '30s', ...login })
    this.#t.teardown(() => client.close())
    return client
  }

  get(path: string, authorization?: string, method = 'GET'): Promise<Response> {
    const headers = authorization === undefined ? {} : { authorization }
    return fetch(`http://${this.address}${path}`, { headers, method, ...(method === 'PUT' && { body: 'x' }) })
  }
}
