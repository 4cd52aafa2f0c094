// Compiles programs of TypeScript with all that they import, which costs less than one start with tsx.
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { build, type Plugin } from 'esbuild'
import { relativePath } from '../../helpers/portable-paths.ts'

export const root = fileURLToPath(new URL('../../..', import.meta.url))

const directories: string[] = []
// A report of coverage reads the files later.
if (process.env['NODE_V8_COVERAGE'] === undefined) {
  process.on('exit', () => {
    for (const directory of directories) rmSync(directory, { recursive: true, force: true })
  })
}

/** The text to compile in place of that of a source. `file` is relative to the root. */
type Edit = (text: string, file: string) => string

interface CompileSettings {
  readonly plugins?: readonly Plugin[]
  readonly edit?: Edit
  readonly sourcemap?: boolean
}

/**
 * Compiles these sources, given relative to the root. `directory` has the programs at the paths of their sources. It is
 * removed when this process ends.
 */
export async function compile(
  files: readonly string[],
  { plugins = [], edit = text => text, sourcemap = true }: CompileSettings = {}
): Promise<{ readonly directory: string }> {
  // Within the clone, so that packages are found from there.
  mkdirSync(join(root, '.tap'), { recursive: true })
  const directory = mkdtempSync(join(root, '.tap/compiled-'))
  directories.push(directory)
  await build({
    absWorkingDir: root,
    entryPoints: [...files],
    outdir: directory,
    outbase: root,
    bundle: true,
    splitting: true,
    platform: 'node',
    target: 'node20.19',
    format: 'esm',
    packages: 'external',
    // All modules are loaded, also those that package.json calls free of side effects.
    ignoreAnnotations: true,
    sourcemap,
    sourcesContent: false,
    logLevel: 'warning',
    plugins: [...plugins, sources(edit)]
  })
  return { directory }
}

/** Compiles one program, and returns its path. */
export async function compileProgram(file: string, edit?: Edit): Promise<string> {
  const { directory } = await compile([file], edit === undefined ? {} : { edit })
  return join(directory, file.replace(/ts$/, 'js'))
}

/** Modules find files relative to their sources. */
function sources(edit: Edit): Plugin {
  return {
    name: 'sources',
    setup({ onLoad }) {
      onLoad({ filter: /[\\/](bench|bin|examples|lib|test)[\\/].*\.ts$/, namespace: 'file' }, ({ path }) => {
        // Tests also run a compiled copy of this file, in which plain strings would have been replaced too.
        const contents = edit(readFileSync(path, 'utf8'), relativePath(root, path))
          .replaceAll(/import\.meta\.url/g, JSON.stringify(pathToFileURL(path).href))
          .replaceAll(/import\.meta\.filename/g, JSON.stringify(path))
          .replaceAll(/import\.meta\.dirname/g, JSON.stringify(dirname(path)))
        return { contents, loader: 'ts' }
      })
    }
  }
}
