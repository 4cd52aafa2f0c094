// The script `prepare`, which npm runs after an installation and before it packs: builds the clone where that is useful.
import { execSync } from 'node:child_process'
import { existsSync } from 'node:fs'

// An installation without the development dependencies cannot build.
const hasTools = existsSync('node_modules/rolldown')
// For a dependency from Git, npm first installs the tools with this variable, and then runs the script again.
const isRepeatedLater = Boolean(process.env['_PACOTE_NO_PREPARE_'])
// `npx stretto` links the clone, which runs this script before each command.
const isBuiltForNpx = process.env.npm_command === 'exec' && existsSync('dist/bin/stretto.js')
// npm 10, which comes with Node 20 and 22, runs this script even for `npm pack --ignore-scripts`.
const isIgnored = process.env.npm_command === 'pack' && process.env.npm_config_ignore_scripts === 'true'

if (hasTools && !isRepeatedLater && !isBuiltForNpx && !isIgnored) execSync('npm run build', { stdio: 'inherit' })
