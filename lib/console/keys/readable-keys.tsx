// What a user may read in a folder that it may not list: the prefixes, keys and ranges of its permissions.
import { Fault, Refusal } from '../elements/components.tsx'
import { usePolling } from '../elements/polling.ts'
import type { ConsoleSession } from '../session/session.ts'
import { Breadcrumbs } from './breadcrumbs.tsx'
import { displayKey, keyLabel, storedKeyOf, toPath } from './key-path.ts'
import { KeyRow } from './key-row.tsx'

const limit = 200

export function ReadableKeys({ session, prefix }: { readonly session: ConsoleSession; readonly prefix: string }) {
  const { userKeys, access } = session
  const below = access.readable.filter(each => displayKey(each.prefix ?? each.key ?? each.from!).startsWith(prefix))
  const folders = access.namespaces.filter(folder => folder.startsWith(prefix))
  const load = async () => {
    const lists = below.map(async ({ key, prefix: bytes, from, to }) => {
      if (typeof bytes === 'string' || key !== undefined) return key === undefined ? [] : [key]
      return (await userKeys.range({ prefix: bytes, from, to, limit, keysOnly: true }).toArray()).map(storedKeyOf)
    })
    return new Map((await Promise.all(lists)).flat().map(key => [toPath(key), key]))
  }
  const { data, error } = usePolling(load, 3_000, [access])
  if (below.length === 0) return <Refusal permission="read" keys={prefix} />
  return (
    <>
      <Breadcrumbs prefix={prefix} />
      <section class="card">
        <p class="quiet">You may read only these keys.</p>
        <Fault text={error} />
        <ul class="keys">
          {folders.map(folder => (
            <li key={folder} class="folder">
              <a href={`#/keys/in/${toPath(folder)}`}>{keyLabel(folder, prefix)}</a>
            </li>
          ))}
          {Array.from(data ?? [], ([path, key]) => (
            <KeyRow key={path} session={session} name={key} prefix={prefix} />
          ))}
        </ul>
        {(data?.size ?? 0) >= limit && <p class="quiet">Only the first {limit} keys of a range are shown.</p>}
      </section>
    </>
  )
}
