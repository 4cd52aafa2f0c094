// In a clone, the launcher runs the built program unless a source is newer.
import { execFileSync } from 'node:child_process'
import { readFileSync, utimesSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { launcherFile } from '../../../bin/launcher.ts'

t.test('the hidden files of editors and file managers are no sources', async t => {
  const clone = t.testdir({
    'package.json': '{ "type": "module" }',
    bench: {},
    bin: {
      'stretto.js': readFileSync(launcherFile),
      'stretto.ts': "console.log('source')",
      build: { 'build.mjs': '' }
    },
    lib: { 'index.ts': '', '.DS_Store': '', '.#index.ts': t.fixture('symlink', 'ada@laptop.4711') },
    dist: { bin: { 'package.json': '{}', 'stretto.js': "console.log('built')" } }
  })
  let seconds = Date.now() / 1_000
  const change = (file: string): void => utimesSync(join(clone, file), 0, (seconds += 10))
  const run = (): string => execFileSync(process.execPath, [join(clone, 'bin/stretto.js')], { encoding: 'utf8' })
  change('dist/bin/stretto.js')
  change('lib/.DS_Store')
  t.equal(run(), 'built\n')
  change('lib/index.ts')
  t.equal(run(), 'source\n')
})
