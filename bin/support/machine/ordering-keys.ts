// Lists and cancels the effects of one ordering key.
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import {
  cancelTasks,
  inspectMachine,
  type ListedTask,
  type ListingPage,
  type TaskListingRequest
} from '../../../lib/machine/administration.ts'
import type { MachineChannel } from '../../../lib/machine/client.ts'
import type { RowKey } from '../../../lib/machine/definition.ts'

/** The deletion of so many effects fits into one changeset, however long their ids are. */
const cancelledPerCall = 64

/** @throws StrettoError if a node of 0.17.0 has answered with the effects of all keys */
export async function listTasks(
  channel: MachineChannel,
  request: TaskListingRequest
): Promise<ListingPage<ListedTask>> {
  const page = await inspectMachine(channel, 'tasks', request)
  if (request.orderingKey === undefined || page.items.every(item => item.orderingKey === request.orderingKey))
    return page
  throw new StrettoError('BAD_REQUEST', 'the node that has answered knows no ordering keys: upgrade it to 0.18.0')
}

/** Returns how many effects it has cancelled. The first one goes last, because the next would otherwise start. */
export async function cancelOrderingKey(channel: MachineChannel, name: string, orderingKey: string): Promise<number> {
  const cancel = async (keys: readonly RowKey[]): Promise<number> =>
    keys.length === 0 ? 0 : cancelTasks(channel, { kind: 'effect', name, keys })
  let cancelled = 0
  let first: RowKey[] = []
  let after: string | undefined
  do {
    const page = await listTasks(channel, { kind: 'effect', name, orderingKey, after, limit: cancelledPerCall })
    const ids = page.items.map(({ key }) => key)
    if (first.length === 0) first = ids.splice(0, 1)
    cancelled += await cancel(ids)
    after = page.cursor ?? undefined
  } while (after !== undefined)
  return cancelled + (await cancel(first))
}
