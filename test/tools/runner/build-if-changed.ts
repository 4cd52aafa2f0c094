// Builds the package if its sources have changed, because tests start the built program.
import { execSync } from 'node:child_process'
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { visiblePathsUnder } from '../../helpers/portable-paths.ts'
import { root } from './compile.ts'

const builtAt = statSync(join(root, 'dist/bin/stretto.js'), { throwIfNoEntry: false })?.mtimeMs ?? 0
const hasChanged = ['lib', 'bin', 'bench'].some(directory =>
  visiblePathsUnder(join(root, directory)).some(name => statSync(join(root, directory, name)).mtimeMs > builtAt)
)
if (hasChanged) execSync('npm run --silent build', { cwd: root, stdio: 'inherit' })
