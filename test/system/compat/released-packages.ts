// Installs those packages of a release that the repository lacks, or has in another version. The release finds all
// others in the repository, because Node also looks for packages in the parent directories.
import { execFile } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'

type Dependencies = Readonly<Record<string, string>>

/** An entry of package-lock.json. */
interface LockedPackage {
  /** The name in the registry, if the package is installed under another one. */
  readonly name?: string
  readonly version: string
  readonly optional?: boolean
  readonly dependencies?: Dependencies
  readonly optionalDependencies?: Dependencies
}

type LockedPackages = Readonly<Record<string, LockedPackage>>

/** The entries of the lock file by their paths, without that of the project itself. */
function lockedPackagesOf(project: string): LockedPackages {
  const lock = JSON.parse(readFileSync(join(project, 'package-lock.json'), 'utf8')) as { packages: LockedPackages }
  const { '': _, ...packages } = lock.packages
  return packages
}

/** The package at the top of node_modules that is at this path or contains it. */
function topPackageOf(path: string): string {
  return path.replace(/^node_modules\//, '').split('/node_modules/')[0]!
}

/** The entries of the lock file of `release` that `repository` cannot provide. */
export function ownPackagesOf(release: string, repository: string): LockedPackages {
  const shared = lockedPackagesOf(repository)
  const entries = Object.entries(lockedPackagesOf(release))
  const differing = entries.filter(([path, { version }]) => shared[path]?.version !== version)
  const names = new Set(differing.map(([path]) => topPackageOf(path)))
  return Object.fromEntries(entries.filter(([path]) => names.has(topPackageOf(path))))
}

/** Installs exactly these entries of a lock file into `directory`/node_modules. */
export async function installPackages(packages: LockedPackages, directory: string): Promise<void> {
  mkdirSync(join(directory, 'node_modules'), { recursive: true })
  if (Object.keys(packages).length === 0) return
  const manifest = { dependencies: {} as Record<string, string>, optionalDependencies: {} as Record<string, string> }
  const locked: Record<string, object> = { '': manifest }
  for (const [path, entry] of Object.entries(packages)) {
    // npm would add each dependency that is missing, so an entry keeps only those that are nested in its top package.
    const top = `node_modules/${topPackageOf(path)}`
    const isNested = (name: string): boolean =>
      Object.keys(packages).some(other => other.startsWith(`${top}/`) && other.endsWith(`/node_modules/${name}`))
    const nested = (all: Dependencies = {}) =>
      Object.fromEntries(Object.entries(all).filter(([name]) => isNested(name)))
    locked[path] = {
      ...entry,
      dependencies: nested(entry.dependencies),
      optionalDependencies: nested(entry.optionalDependencies),
      peerDependencies: {}
    }
    if (path !== top) continue
    const { name, version, optional = false } = entry
    const list = optional ? manifest.optionalDependencies : manifest.dependencies
    list[topPackageOf(path)] = name === undefined ? version : `npm:${name}@${version}`
  }
  writeFileSync(join(directory, 'package.json'), JSON.stringify(manifest))
  writeFileSync(join(directory, 'package-lock.json'), JSON.stringify({ lockfileVersion: 3, packages: locked }))
  const flags = ['--no-audit', '--no-fund', '--ignore-scripts', '--prefer-offline']
  await promisify(execFile)('npm', ['ci', ...flags], { cwd: directory })
}
