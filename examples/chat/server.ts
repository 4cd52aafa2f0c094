// One instance of the chat: a node, the files of the page, and a WebSocket for tRPC.
//
// In development, it is a single node without variables. For three instances, give each its own ID and PORT,
// and all of them CLUSTER=n1=127.0.0.1:7101,n2=127.0.0.1:7102,n3=127.0.0.1:7103.
import { hash, randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { createServer, type IncomingMessage } from 'node:http'
import { applyWSSHandler } from '@trpc/server/adapters/ws'
import { machineClient } from 'stretto/machine'
import { startNode } from 'stretto/node'
import { WebSocketServer } from 'ws'
import machine from './machine.ts'
import { router } from './router.ts'

const files = new Map([
  ['/', { type: 'text/html', body: readFileSync('page.html') }],
  ['/page.js', { type: 'text/javascript', body: readFileSync('dist/page.js') }]
])
const { ID: id = 'n1', CLUSTER: cluster, PORT: port = '3000' } = process.env
const node = await startNode({ id, cluster, dataDir: `data/${id}`, machine })
const client = machineClient<typeof machine>(node)
await node.ready()

const cookieOf = ({ headers }: IncomingMessage) => /(?:^|; )chat=([\w-]{36})/.exec(headers.cookie ?? '')?.[1]
const server = createServer((request, response) => {
  const file = files.get(request.url ?? '')
  if (!file) return response.writeHead(404).end()
  if (!cookieOf(request)) response.setHeader('set-cookie', `chat=${randomUUID()}; HttpOnly; SameSite=Lax`)
  return response.setHeader('content-type', file.type).end(file.body)
}).listen(Number(port), '127.0.0.1', () => console.log(`listening on http://127.0.0.1:${port}/`))

// A page of another origin could otherwise open a WebSocket with the user's cookie.
const verifyClient = ({ req }: { req: IncomingMessage }) =>
  req.headers.origin?.replace(/^https?:\/\//, '') === req.headers.host && cookieOf(req) !== undefined
const wss = new WebSocketServer({ server, verifyClient, maxPayload: 100_000 })
// The machine gets only a hash of the cookie, so that a backup reveals no login.
const createContext = ({ req }: { req: IncomingMessage }) => ({ ...client, session: hash('sha256', cookieOf(req)!) })
applyWSSHandler({ wss, router, createContext, keepAlive: { enabled: true } })

function stop() {
  wss.close()
  for (const socket of wss.clients) socket.terminate()
  void node.stop({ after: server })
}
process.on('SIGINT', stop).on('SIGTERM', stop)
