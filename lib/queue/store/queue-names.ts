// Finds the queues of a namespace, for the command line and the console.
import type { CallOptions } from '../../client/options.ts'
import type { Store } from '../../client/store.ts'

const prefix = '\0jobqueue\0'

/** The names of the queues that have jobs, remembered ids or workers. Reads one key of each. `db` must not be typed. */
export async function listQueues<V>(db: Store<V>, options: CallOptions = {}): Promise<string[]> {
  const queues = db.namespace(prefix)
  const names: string[] = []
  for (let from = ''; ; ) {
    const [first] = await queues.range({ from, limit: 1, keysOnly: true, ...options }).toArray()
    if (first === undefined) return names
    const name = first.key.split('\0', 1)[0]!
    names.push(name)
    from = `${name}\u0001`
  }
}
