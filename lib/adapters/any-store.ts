// What adapters take: they store their values in an encoding of their own, under a prefix.
import type { Store } from '../client/client.ts'

/** A client, or a namespace of one, with any encoding of values. */
export type AnyStore = Pick<Store<unknown>, 'sub'>
