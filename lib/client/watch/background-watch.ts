// Marks the watches that the library begins for itself. They feed no HTTP response, so an embedded store does not end
// them when its backup moves away.
import type { WatchOptions } from './watch-options.ts'

/** It is registered, because a bundler may give the queue and the client separate copies of this module. */
const mark = Symbol.for('stretto.backgroundWatch')

export function inBackground(options: WatchOptions): WatchOptions {
  return Object.assign({ [mark]: true }, options)
}

export function isInBackground(options: WatchOptions): boolean {
  return mark in options
}
