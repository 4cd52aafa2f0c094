// Secrets and data that the commands of the manual create in a clone stay out of commits, the package and the image.
import { execFileSync } from 'node:child_process'
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { t } from 'tap'

const root = fileURLToPath(new URL('../../../', import.meta.url))

const secrets = ['peer-secret', 'backup-key', 'token', 'stretto-token', 'certs/ca.key', 'deploy/compose/peer-secret']
const exported = ['local.backup', 'backup.jsonl', 'orders.csv', 'preview.json']
const dataOfGuides = ['stretto-data', 'store-data', 'data', 'copy', 'maintenance', 'restored']
const dataDirectories = [...dataOfGuides, 'examples/data', 'examples/chat/data', 'examples/auction/stretto-data']
const shipped = ['deploy/compose/compose.yaml', 'lib/server/maintenance/ballast.ts', 'package.json']

function patternsOf(file: string): string[] {
  const lines = readFileSync(join(root, file), 'utf8').split('\n')
  return lines.filter(line => line !== '' && !line.startsWith('#'))
}

t.test('git and npm take only the files of the project', async t => {
  // Outside of this repository, whose ignore rules would apply too.
  const cwd = mkdtempSync(join(tmpdir(), 'stretto-clone-'))
  t.teardown(() => rmSync(cwd, { recursive: true, force: true }))
  for (const file of [...shipped, ...secrets, ...exported, ...dataDirectories.map(name => `${name}/n1/log`)]) {
    mkdirSync(dirname(join(cwd, file)), { recursive: true })
    writeFileSync(join(cwd, file), 'content')
  }
  copyFileSync(join(root, '.gitignore'), join(cwd, '.gitignore'))
  const { name, version, files } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
  writeFileSync(join(cwd, 'package.json'), JSON.stringify({ name, version, files }))
  const run = (program: string, ...args: string[]) =>
    execFileSync(program, args, { cwd, encoding: 'utf8', stdio: 'pipe' })

  run('git', 'init')
  t.strictSame(run('git', 'ls-files', '--others', '--exclude-standard').trim().split('\n'), ['.gitignore', ...shipped])
  const [packed] = Object.values<{ files: { path: string }[] }>(JSON.parse(run('npm', 'pack', '--dry-run', '--json')))
  t.strictSame(packed!.files.map(({ path }) => path).toSorted(), shipped)
})

t.test('the context of the image leaves out all that git ignores', async t => {
  // Docker anchors each pattern at the root, and git only one that begins with a slash.
  const translated = patternsOf('.gitignore').map(pattern =>
    (pattern.startsWith('/') ? pattern.slice(1) : `**/${pattern}`).replace(/\/$/, '')
  )
  t.strictSame(patternsOf('deploy/Dockerfile.dockerignore'), ['.git', ...translated])
})
