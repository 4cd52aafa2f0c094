// A project of a user: the packed package in a fresh directory, with nothing but the packages that it declares.
import { execFile } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import type { Test } from 'tap'
import { withoutStartProgress } from '../start-progress.ts'

const root = fileURLToPath(new URL('../../..', import.meta.url))
const execute = promisify(execFile)

interface Manifest {
  readonly bin: Readonly<Record<string, string>>
  readonly dependencies: Readonly<Record<string, string>>
  readonly exports: Readonly<Record<string, unknown>>
}

export class FreshProject {
  readonly directory: string
  readonly manifest: Manifest
  readonly tarball: string

  private constructor(directory: string, manifest: Manifest, tarball: string) {
    this.directory = directory
    this.manifest = manifest
    this.tarball = tarball
  }

  /** Installs the package from a tarball, and `others` beside it, without the registry. */
  static async create(t: Test, others: readonly string[] = []): Promise<FreshProject> {
    // Outside of this repository, whose settings would apply to the files in it.
    const directory = mkdtempSync(join(realpathSync(tmpdir()), 'stretto-user-'))
    t.teardown(() => rmSync(directory, { recursive: true, force: true }))
    writeFileSync(join(directory, 'package.json'), '{ "private": true }')
    const installed = join(directory, 'node_modules/stretto')
    mkdirSync(installed, { recursive: true })
    const { stdout: tarball } = await execute(process.execPath, ['test/helpers/package/pack.mjs'], { cwd: root })
    await execute('tar', ['-xf', tarball, '--strip-components=1', '-C', 'node_modules/stretto'], { cwd: directory })
    const manifest = JSON.parse(readFileSync(join(installed, 'package.json'), 'utf8')) as Manifest
    for (const name of new Set([...Object.keys(manifest.dependencies), ...others])) {
      const link = join(directory, 'node_modules', name)
      mkdirSync(dirname(link), { recursive: true })
      symlinkSync(join(root, 'node_modules', name), link, 'junction')
    }
    return new FreshProject(directory, manifest, tarball)
  }

  /** What `import` and `require` accept, such as `stretto/client`. */
  get entries(): readonly string[] {
    const names = Object.keys(this.manifest.exports).filter(name => !name.endsWith('.json'))
    return names.map(name => name.replace('.', 'stretto'))
  }

  write(name: string, text: string): string {
    const file = join(this.directory, name)
    mkdirSync(dirname(file), { recursive: true })
    writeFileSync(file, text)
    return file
  }

  /** Runs a program of the project and returns what it prints, also if it fails. */
  async run(program: string, ...args: readonly string[]): Promise<string> {
    try {
      const { stdout, stderr } = await execute(process.execPath, [program, ...args], { cwd: this.directory })
      return stdout + withoutStartProgress(stderr)
    } catch (error) {
      const { stdout = '', stderr = '' } = error as { readonly stdout?: string; readonly stderr?: string }
      return `it failed: ${stdout}${stderr}`
    }
  }
}
