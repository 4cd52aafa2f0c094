// Checks that the manual uses the standard terms of the field.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { t } from 'tap'
import { visiblePathsUnder } from '../helpers/portable-paths.ts'

const root = fileURLToPath(new URL('../..', import.meta.url))
const pages = visiblePathsUnder(join(root, 'docs'))
  .filter(name => name.endsWith('.md'))
  .map(name => `docs/${name}`)
  .concat('README.md', 'examples/bullmq/README.md')

/** Only phrases that are wrong in every context belong here. */
const replacements: readonly (readonly [wrong: RegExp, right: string])[] = [
  [/\b(?:is|are|be|not) level\b/i, 'caught up'],
  [/\b(?:a|the) finding\b|\bfindings\b/i, 'warning'],
  [/\bdamage[ds]?\b/i, 'corruption, corrupt'],
  [/\bby (?:itself|themselves)\b/i, 'automatically'],
  [/\bin force\b/i, 'active'],
  [/\bprocessors?\b/i, 'CPU'],
  [/\bcopy (?:outside|of itself)\b/i, 'continuous backup'],
  [/\b(?:an|the) only (?:voter|member)\b/i, 'sole voter, single-node cluster'],
  [/\btakes? (?:the|its) place of\b/i, 'replace'],
  [/\bfor (?:good|ever)\b/i, 'permanently']
]

/** Leaves out code, quotations and link targets, which contain released names and the texts of tests. */
function proseOf(page: string): string {
  return readFileSync(join(root, page), 'utf8')
    .replaceAll(/^```[\s\S]*?^```$|`[^`]*`|"[^"\n]*"|\]\([^)]*\)|\btest\/\S+/gm, '…')
    .replaceAll(/\s+/g, ' ')
}

t.test('the manual uses the standard terms', async t => {
  const faults = pages.flatMap(page => {
    const prose = proseOf(page)
    return replacements.flatMap(([wrong, right]) => {
      const found = wrong.exec(prose)
      return found === null ? [] : [`${page}: instead of "${found[0]}", write: ${right}`]
    })
  })
  t.strictSame(faults, [])
})
