// Writes the list of contents of a page from its headings.
import { anchorOf, code, list } from './markdown.ts'

/** One item for each section, with links to the calls and commands in it. Types are linked where they are used. */
export function contentsOf(text: string): string {
  const items = text
    .split(/^## /m)
    .slice(1)
    .map(section => {
      const [title] = section.split('\n')
      const calls = [...section.matchAll(/^### `(.+)`$/gm)].map(
        ([, heading]) => `[${code(heading!.replace(/^stretto |^.*\./, ''))}](#${anchorOf(heading!)})`
      )
      return `[${title}](#${anchorOf(title!)})${calls.length === 0 ? '' : `: ${calls.join(', ')}`}`
    })
  return list('', items)
}
