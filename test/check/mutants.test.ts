// The patches of all planted bugs apply to the present sources.
import { existsSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { transform } from 'esbuild'
import { t } from 'tap'
import { checkedInvariants, planted } from '../tools/mutants/all.ts'
import { patched } from '../tools/mutants/mutant.ts'

const root = fileURLToPath(new URL('../..', import.meta.url))

t.test('each patch matches exactly once, changes the file and leaves it valid', async t => {
  for (const { name, patches } of planted) {
    const texts = new Map<string, string>()
    for (const patch of patches) {
      const before = texts.get(patch.file) ?? readFileSync(`${root}/${patch.file}`, 'utf8')
      try {
        const after = patched(before, patch)
        if (after === before) t.fail(`${name}: the patch changes nothing in ${patch.file}`)
        texts.set(patch.file, after)
      } catch (error) {
        t.fail(`${name}: ${(error as Error).message}`)
      }
    }
    if (texts.size === 0) t.fail(`${name}: it has no patch`)
    for (const [file, text] of texts) {
      await transform(text, { loader: 'ts' }).catch((error: Error) => t.fail(`${name}: ${file}: ${error.message}`))
      for (const [, path] of text.matchAll(/ from '(\.[^']+)'/g))
        if (!existsSync(join(root, dirname(file), path!)))
          t.fail(`${name}: ${file} imports ${path}, which does not exist`)
    }
  }
  t.ok(planted.length >= 40, `${planted.length} mutants`)
})

t.test('mutants are unique and have descriptive names', async t => {
  const names = planted.map(({ name }) => name)
  t.equal(new Set(names).size, names.length)
  t.equal(new Set(planted.map(({ patches }) => JSON.stringify(patches))).size, planted.length)
  for (const name of names)
    if (!/^[a-z]+(-[a-z]+)+$/.test(name)) t.fail(`${name} is not a name in lower case with hyphens`)
})

t.test('each invariant that the simulator checks has a mutant', async t => {
  for (const code of checkedInvariants)
    if (!planted.some(({ invariant }) => invariant === code)) t.fail(`no mutant breaks ${code}`)
  for (const { name, invariant, also, by } of planted) {
    if (!checkedInvariants.includes(invariant))
      t.fail(`${name}: ${invariant} is not an invariant that the simulator checks`)
    const named = 'scenario' in by || also.some(other => other.startsWith('IX1: '))
    if (invariant === 'IX1' && !named) t.fail(`${name}: it must name the assertion that fails`)
    for (const other of also) {
      if (!checkedInvariants.includes(other) && !/^(?:IX2$|(?:IX1|StrettoError): .)/.test(other))
        t.fail(`${name}: ${other} is neither a code nor the text of an error`)
      if (other === invariant) t.fail(`${name}: ${other} is named twice`)
    }
  }
})

t.test('mutants change only the code of the product, and no test', async t => {
  for (const { name, patches } of planted) {
    for (const { file } of patches) if (!/^(lib|bin)\//.test(file)) t.fail(`${name} patches ${file}`)
  }
  t.ok(planted.length > 0)
})

t.test('the documented bugs of other systems are planted', async t => {
  const text = readFileSync(`${root}/test/tools/mutants/README.md`, 'utf8')
  const named = [...text.matchAll(/`([a-z]+(?:-[a-z]+){2,})`/g)].map(([, name]) => name)
  const names = planted.map(({ name }) => name)
  t.same(
    named.filter(name => !names.includes(name!)),
    []
  )
  t.ok(named.length > 40)
})
