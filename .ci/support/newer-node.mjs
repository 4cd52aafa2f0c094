// Provides a newer Node than the oldest that stretto supports, for the tests and for frameworks that require one.
import { execFileSync } from 'node:child_process'
import { chmodSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'

/** Makes `node` mean Node 24 or newer for all child processes. */
export function useNewerNode() {
  if (Number.parseInt(process.versions.node) < 24) useNode('24')
}

/** Makes `node` mean the newest supported version. It is fixed, so that a new Node cannot fail an old commit. */
export function useNewestNode() {
  useNode('26')
}

/** Makes `node` mean this major version for all child processes. Without micromamba, the job is skipped. */
function useNode(version) {
  if (process.versions.node.startsWith(`${version}.`)) return
  const wanted = `nodejs=${version}`
  const directory = mkdtempSync(join(tmpdir(), 'stretto-node-'))
  process.on('exit', () => rmSync(directory, { recursive: true, force: true }))
  // An ordinary user may run this Node too.
  chmodSync(directory, 0o755)
  try {
    execFileSync('micromamba', ['create', '-y', '-q', '-p', join(directory, 'conda'), '-c', 'conda-forge', wanted])
  } catch (error) {
    console.log(`it needs ${wanted} from conda-forge (${error.message.split('\n', 1)[0]})`)
    process.exit(77) // the test runner lists it as skipped
  }
  // Only `node` is replaced, so that npm keeps its version.
  symlinkSync(join(directory, 'conda/bin/node'), join(directory, 'node'))
  process.env.PATH = directory + delimiter + process.env.PATH
}
