// Prints the path of the packed package. `npm pack` takes several seconds, so all tests and jobs share one tarball until
// a file changes. The tarballs lie in dist/, where the next build removes them.
import { execSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmdirSync, statSync } from 'node:fs'
import { resolve } from 'node:path'

const directory = 'dist/packed'
const { files } = JSON.parse(readFileSync('package.json', 'utf8'))
const paths = ['package.json', 'README.md', 'LICENSE', ...files.filter(path => !path.startsWith('!'))]
const fingerprint = createHash('sha256').update(paths.flatMap(versionsOf).join('\n')).digest('hex')
const tarball = resolve(directory, `${fingerprint.slice(0, 16)}.tgz`)

if (!existsSync(tarball)) {
  // Another job may be packing at the same time.
  const own = `${directory}/${process.pid}`
  mkdirSync(own, { recursive: true })
  // The scripts would build dist/ again, which other tests use meanwhile.
  execSync(`npm pack --ignore-scripts --loglevel error --pack-destination ${own}`)
  renameSync(resolve(own, readdirSync(own)[0]), tarball)
  rmdirSync(own)
}
process.stdout.write(tarball)

/** Returns a line for each file at this path, which changes with the file. */
function versionsOf(path) {
  if (path === directory || path.endsWith('/node_modules')) return []
  const stats = statSync(path)
  if (stats.isFile()) return `${path} ${stats.size} ${stats.mtimeMs}`
  return readdirSync(path).flatMap(name => versionsOf(`${path}/${name}`))
}
