// The directories that lead to a key.
import { toPath } from './key-path.ts'

export function Breadcrumbs({ prefix, name }: { readonly prefix: string; readonly name?: string }) {
  const ends = [...prefix.matchAll(/(?<=.)\//gs)].map(({ index }) => index + 1)
  return (
    <p class="crumbs">
      <a href="#/keys">all keys</a>
      {ends.map((end, at) => (
        <a key={end} href={`#/keys/in/${toPath(prefix.slice(0, end))}`}>
          {prefix.slice(ends[at - 1] ?? 0, end)}
        </a>
      ))}
      {name !== undefined && <strong>{name}</strong>}
    </p>
  )
}
