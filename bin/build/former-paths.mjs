// Keeps the files that were the entries of the package up to 0.4.0, for programs and aliases that name them by path.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { posix } from 'node:path'

const adapters = [
  'express-rate-limit',
  'express-session',
  'keyv',
  'next',
  'node-cron',
  'socket.io',
  'unstorage',
  'verrou'
]
const formerPaths = [
  ['node', 'server/embed'],
  ['queue', 'client/queue'],
  ...adapters.map(name => [name, `integrations/${name}`])
]

export function writeFormerPaths() {
  const { exports } = JSON.parse(readFileSync('package.json', 'utf8'))
  for (const [name, former] of formerPaths) {
    const entry = exports[`./${name}`]
    const path = `dist/lib/${former}`
    const quoted = file => JSON.stringify(posix.relative(posix.dirname(path), file))
    mkdirSync(posix.dirname(path), { recursive: true })
    writeFileSync(`${path}.js`, `module.exports = require(${quoted(entry.default)});\n`)
    if (entry.import === undefined) continue
    const from = quoted(entry.import.default)
    writeFileSync(`${path}.mjs`, `export * from ${from}\nexport { default } from ${from}\n`)
  }
}
