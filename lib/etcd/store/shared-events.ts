// The latest events, encoded once for all watches that see them alike.
import type { Change } from '../../client/watch/watch-options.ts'
import { keyBytesOf, keyValueOf } from '../node-view.ts'
import { type Event, event, eventType } from '../wire/messages.ts'

/** With more, all are forgotten: watches that need them later encode them again. */
const bytesMax = 4_194_304

/** A cache of encoded watch events. */
export class SharedEvents {
  readonly #known = new Map<string, Partial<Event>>()
  #bytes = 0
  /** The last one that was asked for: watches of a key get its changes one after the other. */
  #last: { readonly change: Change<Uint8Array>; readonly event: Partial<Event> } | null = null

  of(change: Change<Uint8Array>): Partial<Event> {
    // The text of such a key may be that of others.
    if (change.entry.keyBytes !== undefined) return eventOf(change)
    if (this.#last === null || !isSame(change, this.#last.change)) this.#last = { change, event: this.#find(change) }
    return this.#last.event
  }

  #find(change: Change<Uint8Array>): Partial<Event> {
    const { type, entry, previous } = change
    const name = `${entry.modRevision} ${type} ${previous ? 'with' : 'without'} ${entry.key}`
    const known = this.#known.get(name)
    if (known !== undefined) return known
    this.#bytes += 2 * name.length + (entry.value?.length ?? 0) + (previous?.value.length ?? 0)
    if (this.#bytes > bytesMax) {
      this.#known.clear()
      this.#bytes = 0
    }
    const made = event.share(eventOf(change))
    this.#known.set(name, made)
    return made
  }
}

function isSame(a: Change<Uint8Array>, b: Change<Uint8Array>): boolean {
  const isOfRevision = a.entry.modRevision === b.entry.modRevision && a.type === b.type
  return isOfRevision && a.entry.key === b.entry.key && !a.previous === !b.previous
}

function eventOf(change: Change<Uint8Array>): Partial<Event> {
  const { entry, previous } = change
  const prevKv = previous ? keyValueOf(previous) : null
  if (change.type === 'put') return { type: eventType.put, kv: keyValueOf(change.entry), prevKv }
  return { type: eventType.delete, kv: { key: keyBytesOf(entry), modRevision: entry.modRevision }, prevKv }
}
