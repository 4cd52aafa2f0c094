// A directory of a user: the packed project, with packages from the registry beside it.
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'

export class UserDirectory {
  path = mkdtempSync(join(realpathSync(tmpdir()), 'stretto-installed-'))

  /** @param packages such as `next@16` */
  constructor(...packages) {
    process.on('exit', () => rmSync(this.path, { recursive: true, force: true, maxRetries: 5, retryDelay: 200 }))
    // The commands of the manual look for stretto-*.tgz.
    this.tarball = join(this.path, 'stretto-packed.tgz')
    copyFileSync(this.run(process.execPath, ['test/helpers/package/pack.mjs'], process.cwd()), this.tarball)
    this.write('package.json', '{ "private": true }')
    this.run('npm', ['install', '--no-audit', '--no-fund', this.tarball, ...packages])
  }

  /** Returns what a command prints. */
  run(command, args, cwd = this.path) {
    return execFileSync(command, args, { cwd, encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'], timeout: 300_000 })
  }

  write(name, text) {
    const file = join(this.path, name)
    mkdirSync(dirname(file), { recursive: true })
    writeFileSync(file, text)
    return file
  }
}

/** Free for now: nodes of a cluster know the addresses of each other before they start. */
export async function freePort() {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address()
  server.close()
  return port
}
