// The commit decides the random cases of the tests.
import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import fc from 'fast-check'
import { t } from 'tap'
import { runSeed } from '../../helpers/seeds.ts'
import { seedOfSources } from '../../helpers/source-seed.ts'

t.test('a property without a seed of its own has the seed of the run', async t => {
  t.equal(fc.check(fc.property(fc.nat(), () => true)).seed, runSeed)
})

t.test('a copy without Git has the seed of its commit, and an edit counts once it is committed', async t => {
  const cwd = t.testdir({ lib: { 'a.ts': 'ä', 'README.md': '', raft: { 'b.ts': 'b' } }, 'c.ts': 'c' })
  const lib = join(cwd, 'lib')
  const settings = ['user.name=test', 'user.email=test@example.com', 'commit.gpgSign=false'].flatMap(each => [
    '-c',
    each
  ])
  const commit = (): void => {
    for (const command of ['init', 'add .', 'commit -m test'])
      execFileSync('git', [...settings, ...command.split(' ')], { cwd, stdio: 'pipe' })
  }
  const withoutGit = seedOfSources(lib)
  commit()
  t.equal(seedOfSources(lib), withoutGit)
  writeFileSync(join(lib, 'raft/b.ts'), 'edited')
  t.equal(seedOfSources(lib), withoutGit)
  commit()
  t.not(seedOfSources(lib), withoutGit)
})
