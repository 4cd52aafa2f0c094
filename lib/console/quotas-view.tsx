// Shows quotas with their use, and changes them.

import { formatSize, parseSize } from '../base/text/size-text.ts'
import type { QuotaInfo } from '../client/client.ts'
import { askAboutCurrent, refuseChanged, submitting, useAction } from './elements/action.tsx'
import { Button, LoadNotice, Table } from './elements/components.tsx'
import { formatNumber } from './elements/format.ts'
import { usePolling } from './elements/polling.ts'
import { displayKey, toPath } from './keys/key-path.ts'
import type { ViewProps } from './session/session.ts'

export function QuotasView({ session: { db } }: ViewProps) {
  const { act } = useAction()
  const { data, error } = usePolling(() => db.quotas.list({ timeout: '3s' }), 2_000, [db])
  const save = submitting<'prefix' | 'size' | 'keys'>(({ prefix, size, keys }) =>
    act(`Set ${quotaText(prefix)}`, async () => {
      // `set` replaces both limits.
      const old = (await db.quotas.list()).find(quota => displayKey(quota.prefix) === prefix)
      const maxBytes = limitOf(size, old?.maxBytes, parseSize)
      await db.quotas.set(prefix, { maxBytes, maxKeys: limitOf(keys, old?.maxKeys, Number) })
    })
  )
  const remove = ({ prefix }: QuotaInfo): void => {
    const name = `Delete ${quotaText(prefix)}`
    const readQuestion = async (): Promise<string> => {
      const { maxBytes, maxKeys } =
        (await db.quotas.list()).find(each => toPath(each.prefix) === toPath(prefix)) ?? refuseChanged()
      return `${name}? The keys stay.\nBytes: ${maxBytes ?? 'no limit'}, keys: ${maxKeys ?? 'no limit'}`
    }
    act(name, () => askAboutCurrent(readQuestion).then(() => db.quotas.delete(prefix)))
  }
  return (
    <>
      <LoadNotice data={data} error={error} />
      <section class="card">
        <h2>Quotas</h2>
        <p class="quiet">A write that would exceed the quota of its prefix is refused. Deletes always work.</p>
        {data !== null && data.length > 0 && (
          <Table columns={['Keys below', 'Size', 'Number', '']}>
            {data.map(quota => (
              <Row key={toPath(quota.prefix)} quota={quota} remove={() => remove(quota)} />
            ))}
          </Table>
        )}
        <form class="tools" autocomplete="off" onSubmit={save}>
          <input name="prefix" placeholder="prefix, empty for all keys" aria-label="Prefix" />
          <input name="size" placeholder="size, such as 10MiB" aria-label="Size" />
          <input name="keys" placeholder="number of keys" aria-label="Number of keys" pattern="\d*|none" />
          <button>Set quota</button>
        </form>
        <p class="quiet">An empty field keeps its limit, and "none" removes it.</p>
      </section>
    </>
  )
}

function quotaText(prefix: QuotaInfo['prefix']): string {
  return `the quota of ${displayKey(prefix) || 'all keys'}`
}

function limitOf(text: string, old: number | null | undefined, parse: (text: string) => number): number | undefined {
  if (text === '') return old ?? undefined
  return text === 'none' ? undefined : parse(text)
}

function Row({ quota, remove }: { readonly quota: QuotaInfo; readonly remove: () => void }) {
  const { prefix, bytes, maxBytes, keys, maxKeys, counting } = quota
  return (
    <tr>
      <td>
        <a href={`#/keys/in/${toPath(prefix)}`}>{prefix.length === 0 ? 'all keys' : displayKey(prefix)}</a>
        {counting && <span class="quiet"> is being counted</span>}
      </td>
      <td>
        <Use use={bytes} limit={maxBytes} format={formatSize} />
      </td>
      <td>
        <Use use={keys} limit={maxKeys} format={formatNumber} />
      </td>
      <td>
        <Button text="Delete" click={remove} />
      </td>
    </tr>
  )
}

interface UseProps {
  readonly use: number
  /** Null for none. */
  readonly limit: number | null
  readonly format: (value: number) => string
}

function Use({ use, limit, format }: UseProps) {
  if (limit === null) return <>{format(use)}</>
  return (
    <>
      {format(use)} of {format(limit)}
      <br />
      <meter value={use} max={Math.max(1, limit)} high={0.9 * limit} optimum={0} />
    </>
  )
}
