// One of three web servers that sell tickets, and that are the cluster themselves. Start each in a terminal of its own:
//
//   npx tsx examples/tickets/server.ts 1     (then 2 and 3)
//
// Open http://127.0.0.1:7201/ and http://127.0.0.1:7202/ side by side, and kill any one of the servers.
import { randomUUID } from 'node:crypto'
import express, { type ErrorRequestHandler, type Response } from 'express'
import { machineClient } from 'stretto/machine'
import { startNode } from 'stretto/node'
import { effects, tickets } from './machine.ts'
import { page } from './page.ts'

const number = Number(process.argv[2] ?? 1)
const firstPort = Number(process.env['PORT'] ?? 7201)
const node = await startNode({
  id: `n${number}`,
  cluster: Object.fromEntries([1, 2, 3].map(each => [`n${each}`, `127.0.0.1:${firstPort + 2 + each}`])),
  dataDir: `data/tickets/n${number}`,
  machine: tickets,
  effects
})
const { call, watch, history, isRefusal } = machineClient<typeof tickets>(node)

/**
 * Gives the request an id, which its response, the history and the logs of the nodes all show. The caller has no
 * mail address, because an erasure does not reach those logs.
 */
function identify(response: Response) {
  const request = randomUUID()
  response.set('request-id', request)
  return { caller: { request, server: `n${number}` } }
}

const app = express().use(express.json())
app.get('/', (_request, response) => response.send(page))
// A real shop takes the buyer from its login. The machine validates the rest.
app.post('/hold', async (request, response) => response.json(await call.hold(request.body, identify(response))))
app.post('/buy', async (request, response) => response.json(await call.buy(request.body, identify(response))))
// Lists what has changed a seat. Anybody can ask, so the answer leaves out the rows, which have the buyers' addresses.
app.get('/history/:id', async (request, response) => {
  const runs = []
  for await (const { date, rule, caller } of history('seats', request.params.id)) runs.push({ date, rule, caller })
  response.json(runs)
})
app.get('/plan', async (_request, response) => {
  const plans = watch.plan()
  response.type('text/event-stream').on('close', () => void plans.return?.())
  for await (const plan of plans) await new Promise(sent => response.write(`data: ${JSON.stringify(plan)}\n\n`, sent))
})

const answerError: ErrorRequestHandler = (error, _request, response, _next) => {
  if (response.headersSent) return void response.end()
  const status = isRefusal(error) ? 409 : error.reason === 'invalid-input' ? 400 : (error.status ?? 503)
  response.status(status).json({ code: error.code, message: error.message })
}

await node.ready()
const port = firstPort + number - 1
const server = app.use(answerError).listen(port, '127.0.0.1', error => {
  if (error) throw error
  console.log(`listening on http://127.0.0.1:${port}/`)
})
process.on('SIGINT', () => {
  server.close().closeAllConnections()
  void node.stop()
})
