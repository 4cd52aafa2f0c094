// The script that makes a release, in a small repository with the files that it changes.
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { type Test, t } from 'tap'

const script = fileURLToPath(new URL('../../../bin/build/release.mjs', import.meta.url))

/** A repository at version 0.2.0. */
function repository(t: Test, changelog: string): { readonly cwd: string; readonly git: (...args: string[]) => string } {
  const cwd = t.testdir({
    '.gitignore': '*.tgz',
    'package.json': '{ "name": "small", "version": "0.2.0" }\n',
    'package-lock.json':
      '{ "version": "0.2.0", "packages": { "": { "version": "0.2.0" }, "ws": { "version": "8.0.0" } } }\n',
    'CHANGELOG.md': changelog,
    test: { system: { compat: { 'released-commits.ts': "const released = [\n  'f7437fb'\n]\n" } } }
  })
  const git = (...args: string[]): string => execFileSync('git', args, { cwd, encoding: 'utf8' }).trim()
  git('init', '--quiet')
  git('config', 'user.name', 'a')
  git('config', 'user.email', 'a@example.org')
  git('add', '.')
  git('commit', '--quiet', '--message', 'all')
  return { cwd, git }
}

t.test('a release is packed and tagged, and the next version begins', async t => {
  const { cwd, git } = repository(t, '# Changelog\n\n## 0.2.0\n\n- A reason to read.\n\n## 0.1.0\n\n- The first one.\n')
  const released = git('rev-parse', 'HEAD')
  const { status, stdout } = spawnSync(process.execPath, [script], { cwd, encoding: 'utf8' })
  t.equal(status, 0)
  t.match(stdout, 'small-0.2.0.tgz is packed and v0.2.0 is set')
  t.ok(existsSync(join(cwd, 'small-0.2.0.tgz')))
  t.equal(git('rev-parse', 'v0.2.0^{commit}'), released)
  t.match(git('tag', '--list', '--format', '%(contents)'), /A reason to read\.$/)
  t.equal(readFileSync(join(cwd, 'package.json'), 'utf8'), '{ "name": "small", "version": "0.3.0" }\n')
  t.notMatch(readFileSync(join(cwd, 'package-lock.json'), 'utf8'), '0.2.0')
  t.match(
    readFileSync(join(cwd, 'CHANGELOG.md'), 'utf8'),
    `# Changelog\n\n## 0.3.0\n\n## 0.2.0\n\nThis is commit \`${released.slice(0, 8)}\`.\n\n- A reason to read.\n`,
    'the changelog names the commit, as test/system/compat/format-versions.test.ts requires'
  )
  t.match(readFileSync(join(cwd, 'test/system/compat/released-commits.ts'), 'utf8'), `  'f7437fb',\n  '${released}'\n]`)
  t.equal(git('status', '--porcelain'), '')

  const again = spawnSync(process.execPath, [script], { cwd, encoding: 'utf8' })
  t.match(again, { status: 1, stderr: 'CHANGELOG.md has nothing about 0.3.0\n' })
})

t.test('a release needs a clean tree, and a changelog of its version', async t => {
  const { cwd } = repository(t, '# Changelog\n\n## 0.1.0\n\n- The first one.\n')
  const run = () => spawnSync(process.execPath, [script], { cwd, encoding: 'utf8' })
  t.match(run(), { status: 1, stderr: 'CHANGELOG.md begins with 0.1.0, and package.json has 0.2.0\n' })
  writeFileSync(join(cwd, 'new.txt'), '')
  t.match(run(), { status: 1, stderr: 'commit your changes first\n' })
})
