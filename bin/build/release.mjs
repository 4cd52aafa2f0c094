// `npm run release`: makes the release whose number package.json has. Packs the file, sets the tag, and begins the next
// version. Publishes nothing.
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'

const run = (command, ...args) =>
  execFileSync(command, args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] }).trim()
const edit = (path, change) => writeFileSync(path, change(readFileSync(path, 'utf8')))
const fail = text => {
  console.error(text)
  process.exit(1)
}

const { version } = JSON.parse(readFileSync('package.json', 'utf8'))
const tag = `v${version}`
if (run('git', 'status', '--porcelain') !== '') fail('commit your changes first')
if (run('git', 'tag', '--list', tag) !== '') fail(`${tag} exists already`)
const [, first, notes] = /^## (\S+)\n([\s\S]*?)(?=^## |$(?![\s\S]))/m.exec(readFileSync('CHANGELOG.md', 'utf8')) ?? []
if (first !== version) fail(`CHANGELOG.md begins with ${first}, and package.json has ${version}`)
if (notes.trim() === '') fail(`CHANGELOG.md has nothing about ${version}`)

const file = run('npm', 'pack', '--silent').split('\n').at(-1)
run('git', 'tag', '--annotate', tag, '--message', `stretto ${version}\n\n${notes.trim()}`)
const commit = run('git', 'rev-parse', 'HEAD')

const [major, minor] = version.split('.')
const next = `${major}.${Number(minor) + 1}.0`
// The version stands once in package.json, and twice at the top of the lock file.
for (const path of ['package.json', 'package-lock.json', 'package-lock.json']) {
  edit(path, text => text.replace(`"version": "${version}"`, `"version": "${next}"`))
}
edit('CHANGELOG.md', text => text.replace(/^## .*/m, `## ${next}\n\n$&\n\nThis is commit \`${commit.slice(0, 8)}\`.`))
// From now on, tests run this release beside the present program.
edit('test/system/compat/released-commits.ts', text =>
  text.replace(/(const released = \[[^\]]*')\n\]/, `$1,\n  '${commit}'\n]`)
)
run('git', 'commit', '--quiet', '--all', '--message', `release: begin ${next}`)
console.log(`${file} is packed and ${tag} is set. To publish: git push origin HEAD ${tag}, then npm publish ${file}`)
