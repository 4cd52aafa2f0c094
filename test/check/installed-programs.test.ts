// Whoever starts `.ci/run` as root can read in its header what it will install.
import { readFileSync } from 'node:fs'
import { t } from 'tap'
import { visiblePathsUnder } from '../helpers/portable-paths.ts'

const root = new URL('../../', import.meta.url)
const textOf = (path: string): string => readFileSync(new URL(path, root), 'utf8')

t.test('the header of .ci/run names each package from Debian and conda-forge', async t => {
  const [header] = /^(?:#.*\n)+/.exec(textOf('.ci/run'))!
  const scripts = visiblePathsUnder(new URL('.ci', root)).filter(name => !/^(jobs|support)$/.test(name))
  const text = [...scripts.map(name => `.ci/${name}`), 'test/tools/runner/suites.ts'].map(textOf).join('\n')
  const lists = text.matchAll(/(?:\/debian"? |^for each in )([a-z][^;\n]*)|['`](nodejs)=/gm)
  const packages = [...lists].flatMap(([, list, single]) =>
    (list ?? single!).split(' ').map(each => each.split(/[:=]/)[0]!)
  )
  for (const known of ['chromium', 'wine', 'coredns', 'nodejs']) t.ok(packages.includes(known), `${known} is found`)
  t.strictSame(
    packages.filter(name => !header.includes(name)),
    []
  )
})
