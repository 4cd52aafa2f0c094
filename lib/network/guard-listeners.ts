// An error in handling a connection ends that connection, never the node.
//
// The guard wraps the events instead of each listener. So it also covers the listeners of Node and of libraries, and
// those that are added later. Code that runs outside of an event, such as after an `await`, needs its own guard.
import { EventEmitter } from 'node:events'
import { IncomingMessage } from 'node:http'
import { Duplex } from 'node:stream'
import type { Guard } from '../base/process/guard.ts'

const isGuarded = Symbol('isGuarded')

/**
 * Runs under `guard` the listeners of each event of `server` that concerns a connection, and all listeners of the
 * sockets, requests and responses of such an event. Errors in other events, such as `listening`, are not caught.
 */
export function guardListeners(server: EventEmitter, guard: Guard): void {
  const emit = server.emit.bind(server)
  server.emit = (event, ...args: unknown[]) => {
    const socket = args[0] instanceof IncomingMessage ? args[0].socket : args.find(each => each instanceof Duplex)
    if (socket === undefined) return emit(event, ...args)
    for (const each of args) if (each instanceof EventEmitter) guardEvents(each, socket, guard)
    return emitGuarded(() => emit(event, ...args), socket, guard)
  }
}

function guardEvents(emitter: EventEmitter & { [isGuarded]?: true }, socket: Duplex, guard: Guard): void {
  // A connection can appear in any number of events, and each further wrapper would deepen the stack.
  if (emitter[isGuarded]) return
  emitter[isGuarded] = true
  const emit = emitter.emit.bind(emitter)
  emitter.emit = (event, ...args: unknown[]) => emitGuarded(() => emit(event, ...args), socket, guard)
}

/** Returns whether the event had a listener, as `emit` does. */
function emitGuarded(emit: () => boolean, socket: Duplex, guard: Guard): boolean {
  let hadListener = true
  guard(
    () => (hadListener = emit()),
    () => socket.destroy()
  )
  return hadListener
}
