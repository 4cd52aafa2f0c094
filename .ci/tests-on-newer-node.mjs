// Runs `npm test` on the version of Node that the image uses and the manual recommends.
import { execFileSync } from 'node:child_process'
import { useNewerNode } from './newer-node.mjs'

useNewerNode()
execFileSync('npm', ['test', '--silent'], { stdio: 'inherit' })
