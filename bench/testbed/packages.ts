// Finds the packages that the instances load at run time: the clients of the peers, and a build of stretto.
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { launcherFile } from '../../bin/launcher.ts'
import { UsageError } from '../../lib/base/usage-error.ts'

/** Loads a file that a function of this module has found. */
export const loadPackage = createRequire(launcherFile)

/** stretto does not install these clients, so they may also be in the working directory. @throws UsageError */
export function findClient(name: 'pg' | 'etcd3'): string {
  try {
    return loadPackage.resolve(name, { paths: [dirname(launcherFile), process.cwd()] })
  } catch {
    throw new UsageError(`this comparison needs the package ${name}: run 'npm install ${name}'`)
  }
}

/** The entry files of one build of stretto. */
export interface Build {
  readonly node: string
  readonly collection: string
}

/** `root` is the real path of a clone or an installed package. @throws UsageError */
export function findBuild(root: string): Build {
  const { resolve } = createRequire(join(root, 'package.json'))
  const refusal = new UsageError(
    `${root} has no build of stretto 0.5.0 or later: name a clone in which 'npm run build' has run`
  )
  let build: Build
  try {
    build = { node: resolve('stretto/node'), collection: resolve('stretto/collection') }
  } catch {
    throw refusal
  }
  // Node also looks in the directories above, where it might find the very build that is to be compared.
  if (!build.node.startsWith(join(root, 'dist/'))) throw refusal
  return build
}
