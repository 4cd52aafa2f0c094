// Compiles all test files at once: each then starts in half of the time that compiling its own imports takes.
import { join } from 'node:path'
import type { Plugin } from 'esbuild'
import { compile, root } from './compile.ts'

const currentFile = join(root, 'test/tools/runner/current-file.ts')

/**
 * Compiles the test files, given relative to the root, and returns the program that runs some of them in one process.
 */
export async function bundle(files: readonly string[]): Promise<string> {
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => process.exit(1))
  const { directory } = await compile(['test/tools/runner/test-process.ts', ...files], { plugins: [ownTest] })
  return join(directory, 'test/tools/runner/test-process.js')
}

/** Gives each test file a `t` of its own, because several files run in one process. */
const ownTest: Plugin = {
  name: 'own test',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^tap$/ }, ({ importer }) =>
      importer.endsWith('.test.ts') ? { path: importer, namespace: 'own-test' } : undefined
    )
    onLoad({ filter: /./, namespace: 'own-test' }, () => ({
      contents: `import { currentFile } from ${JSON.stringify(currentFile)}\nexport const t = currentFile()\nexport default t`,
      resolveDir: root
    }))
  }
}
