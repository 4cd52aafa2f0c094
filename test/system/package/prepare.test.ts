// npm runs the script `prepare` in a clone after an installation, and also when `npx stretto` links the clone.
import { execSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'

const { prepare } = JSON.parse(readFileSync(new URL('../../../package.json', import.meta.url), 'utf8')).scripts

for (const [command, isBuilt, builds] of [
  ['exec', true, false],
  ['exec', false, true],
  ['ci', true, true],
  ['pack', true, true],
  ['pack --ignore-scripts', true, false],
  ['run --ignore-scripts', true, true]
] as const) {
  t.test(
    `npm ${command} ${builds ? 'builds' : 'does not build'} a clone ${isBuilt ? 'with' : 'without'} dist`,
    async t => {
      const cwd = t.testdir({
        'package.json': JSON.stringify({ scripts: { build: 'touch built' } }),
        bin: { build: { 'prepare.mjs': readFileSync(new URL('../../../bin/build/prepare.mjs', import.meta.url)) } },
        node_modules: { rolldown: {} },
        ...(isBuilt && { dist: { bin: { 'stretto.js': '' } } })
      })
      execSync(prepare, {
        cwd,
        env: {
          PATH: process.env['PATH'],
          HOME: cwd,
          npm_command: command.split(' ')[0],
          npm_config_ignore_scripts: command.endsWith('--ignore-scripts') ? 'true' : undefined,
          npm_config_update_notifier: 'false'
        }
      })
      t.equal(existsSync(join(cwd, 'built')), builds)
    }
  )
}
