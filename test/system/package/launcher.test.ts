// In a clone, the launcher runs the built program unless a source is newer. It then builds, or says what to do.
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { type Test, t } from 'tap'
import { launcherFile, rootDirectory } from '../../../bin/launcher.ts'
import { runCli } from '../../helpers/cluster/run-cli.ts'

/** Creates a built clone outside of this one, whose packages it would otherwise find. */
function createClone(t: Test) {
  const clone = mkdtempSync(join(tmpdir(), 'stretto-clone-'))
  const remove = (path: string): void => rmSync(join(clone, path), { recursive: true })
  t.teardown(() => remove(''))
  let seconds = 0
  const write = (file: string, text = ''): void => {
    mkdirSync(dirname(join(clone, file)), { recursive: true })
    writeFileSync(join(clone, file), text)
    utimesSync(join(clone, file), 0, (seconds += 10))
  }
  const program = join(clone, 'bin/stretto.js')
  cpSync(launcherFile, program)
  utimesSync(program, 0, 0)
  write('package.json', '{ "type": "module", "scripts": { "build": "node bin/build/build.mjs" } }')
  write('bench/README.md')
  write('lib/index.ts')
  write('bin/stretto.ts', "console.log('source')")
  write(
    'bin/build/build.mjs',
    `import { writeFileSync } from 'node:fs'
    console.log('progress')
    writeFileSync('dist/bin/stretto.js', "console.log('rebuilt')")`
  )
  write('dist/bin/package.json', '{}')
  write('dist/bin/stretto.js', "console.log('built')")
  symlinkSync('ada@laptop.4711', join(clone, 'lib/.#index.ts'))
  symlinkSync(fileURLToPath(new URL('node_modules', rootDirectory)), join(clone, 'node_modules'))
  const run = (command = 'status', script = '', name = 'stretto') => {
    const npm = { npm_package_name: name, npm_lifecycle_event: script }
    return runCli([command], {
      program,
      env: { ...npm, _STRETTO_BUILD_WARNED: '', NODE_PATH: '', NODE_NO_WARNINGS: '1' }
    })
  }
  return { write, remove, run }
}

const quiet = (out: string) => ({ code: 0, signal: null, out, err: '' })
const outdated = { code: 0, out: /^source\n$/, err: /^stretto: the build is outdated.*'npm run build'.*\n$/ }

t.test('the hidden files of editors and file managers are no sources', async t => {
  const { write, run } = createClone(t)
  write('lib/.DS_Store')
  t.strictSame(await run(), quiet('built\n'))
  write('lib/index.ts')
  t.match(await run(), outdated)
})

t.test('a child process does not repeat the warning', async t => {
  const { write, run } = createClone(t)
  write(
    'bin/stretto.ts',
    `import { fork } from 'node:child_process'
    if (process.argv[2] === 'cluster') fork(process.argv[1], ['start'])
    else console.log('source')`
  )
  t.match(await run('cluster'), outdated)
})

t.test('npm start and npm run bench build once, and keep standard output for the command', async t => {
  for (const [script, command] of Object.entries({ start: 'cluster', bench: 'bench' })) {
    const { write, run } = createClone(t)
    write('lib/index.ts')
    t.match(await run(command, script), { code: 0, out: /^rebuilt\n$/, err: /progress/ })
    t.strictSame(await run(command, script), quiet('rebuilt\n'))
  }
})

t.test('a failed build ends npm start, but its nodes and the scripts of an application do not build', async t => {
  const { write, run } = createClone(t)
  write('bin/build/build.mjs', 'process.exit(2)')
  t.match(await run('cluster', 'start'), { code: 1, out: /^$/, err: /the build has failed.*\n$/ })
  t.match(await run('start', 'start'), outdated)
  t.match(await run('cluster', 'start', 'shop'), outdated)
})

t.test('without the tools, one line names the remedy', async t => {
  const { write, remove, run } = createClone(t)
  const err = /^stretto: .*'npm ci --include=dev'.*\n$/
  remove('node_modules')
  t.strictSame(await run(), quiet('built\n'))
  write('lib/index.ts')
  t.match(await run('cluster', 'start'), { code: 0, out: /^built\n$/, err })
  remove('dist')
  t.match(await run('cluster', 'start'), { code: 1, err })
})

t.test('nothing is outdated in an installed package, or in a clone without a build', async t => {
  const [installed, unbuilt] = [createClone(t), createClone(t)]
  installed.remove('bin/build/build.mjs')
  installed.write('lib/index.ts')
  t.strictSame(await installed.run('cluster', 'start'), quiet('built\n'))
  unbuilt.remove('dist')
  t.strictSame(await unbuilt.run(), quiet('source\n'))
})
