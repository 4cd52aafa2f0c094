// Runs `npm test` on another Node, as in `node .ci/tests-on-newer-node.mjs 24`. The version may be `newest`. A further
// argument `ports` runs the tests of ports and networks instead, which depend most on the version. Without
// arguments, each week has another version.
import { execFileSync } from 'node:child_process'
import { useNode } from './newer-node.mjs'

const portTests = [
  'backup/s3-store',
  'base/http-body',
  'embedded/thread/port-',
  ...['early-connections', 'etcd-port', 'grpc-', 'http2'].map(name => `etcd/${name}`),
  ...['dns/', 'tls/', 'web-net', 'ws-net'].map(name => `network/${name}`),
  ...['http', 'localhost', 'machine-http', 'node-port'].map(name => `server/${name}`),
  'system/random-traffic'
].map(path => `test/${path}`)

const versions = ['22', '24', 'newest']
const week = Math.floor(Number(process.env.DAY ?? Date.now() / 86_400_000) / 7)
const choice = /^(\d+|newest)( ports)?$/.exec(process.argv.slice(2).join(' ') || versions[week % versions.length])
if (choice === null) {
  console.error('usage: node .ci/tests-on-newer-node.mjs [VERSION|newest [ports]]')
  process.exit(2)
}
useNode(choice[1])
execFileSync('node', ['--version'], { stdio: 'inherit' })
execFileSync('npm', ['test', '--silent', '--', ...(choice[2] ? portTests : [])], { stdio: 'inherit' })
