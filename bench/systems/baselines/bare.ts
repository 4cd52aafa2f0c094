// One of three processes that do nothing but what a put and a get need at least: bare messages, and a write to each
// disk. One call at a time.
import { once } from 'node:events'
import { fdatasyncSync, openSync, writeSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { WebSocket, WebSocketServer } from 'ws'

/** The first byte of a message. `watch`: the connection gets each put that is durable. */
export const bareKind = { put: 0, get: 1, watch: 2 } as const

/**
 * Listens on a free port and returns it. The first process, which the load calls, has the addresses of the two others.
 */
export async function serveBare(file: string, others: readonly string[]): Promise<number> {
  const disk = openSync(file, 'w', 0o600)
  const persist = (bytes: Uint8Array): void => {
    writeSync(disk, bytes)
    fdatasyncSync(disk)
  }
  const peers = others.map(address => new WebSocket(`ws://${address}`, { perMessageDeflate: false }))
  await Promise.all(peers.map(peer => once(peer, 'open')))
  /** The call that waits for a majority: this process and one other. */
  let call: { readonly caller: WebSocket; readonly message: Buffer } | null = null
  const watchers: WebSocket[] = []
  const answered = (message: Buffer): void => {
    if (call === null || !call.message.equals(message)) return
    const { caller } = call
    call = null
    caller.send(message)
    if (message[0] === bareKind.put) for (const watcher of watchers) watcher.send(message)
  }
  for (const peer of peers) peer.on('message', answered)
  const server = new WebSocketServer({ host: '127.0.0.1', port: 0, perMessageDeflate: false })
  server.on('connection', caller => {
    caller.on('message', (message: Buffer) => {
      const isPut = message[0] === bareKind.put
      if (message[0] === bareKind.watch) return void watchers.push(caller)
      if (peers.length > 0) call = { caller, message }
      for (const peer of isPut ? peers : peers.slice(0, 1)) peer.send(message)
      if (isPut) persist(message)
      if (peers.length === 0) caller.send(message)
    })
  })
  await once(server, 'listening')
  return (server.address() as AddressInfo).port
}
