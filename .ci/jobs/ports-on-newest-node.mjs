// Runs the tests of ports and networks on the newest Node, because they depend most on its version.
import { execFileSync } from 'node:child_process'
import { useNewestNode } from '../support/newer-node.mjs'

const portTests = [
  'backup/s3-store',
  'base/http-body',
  'embedded/thread/port-',
  ...['early-connections', 'etcd-port', 'grpc-', 'http2'].map(name => `etcd/${name}`),
  ...['dns/', 'tls/', 'web-net', 'ws-net'].map(name => `network/${name}`),
  ...['http', 'localhost', 'machine-http', 'node-port'].map(name => `server/${name}`),
  'system/random-traffic'
].map(path => `test/${path}`)

useNewestNode()
execFileSync('node', ['--version'], { stdio: 'inherit' })
execFileSync('npm', ['test', '--silent', '--', ...portTests], { stdio: 'inherit' })
