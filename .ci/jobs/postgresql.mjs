// Follows the guide for the move from PostgreSQL as a reader does, with a real PostgreSQL and DuckDB.
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { freePort, UserDirectory } from '../support/user-directory.mjs'

const pathOf = program => spawnSync('sh', ['-c', `command -v ${program}`], { encoding: 'utf8' }).stdout.trim()
for (const program of ['initdb', 'psql', 'duckdb'].filter(program => pathOf(program) === '')) {
  console.log(`no ${program} here`)
  process.exit(77)
}

const user = new UserDirectory('zod@4')
const directory = mkdtempSync(join(tmpdir(), 'stretto-postgresql-'))
// PostgreSQL refuses to run as root.
const nobody = 65_534
const owner = process.getuid() === 0 ? { uid: nobody, gid: nobody } : {}
if (owner.uid !== undefined) chownSync(directory, nobody, nobody)
const control = (...args) =>
  execFileSync(join(dirname(pathOf('initdb')), 'pg_ctl'), ['--silent', '-D', join(directory, 'data'), ...args], {
    ...owner,
    cwd: directory,
    stdio: 'inherit'
  })

const address = `127.0.0.1:${await freePort()}`
const start = ['start', '--id', 'n1', '--listen', address, '--data-dir', join(directory, 'node'), '--ballast', '0']
const node = spawn(process.execPath, [resolve('bin/stretto.js'), ...start], { stdio: ['ignore', 'ignore', 'inherit'] })
const ended = once(node, 'exit')
try {
  control('init', '-o', '--auth=trust --username=postgres --encoding=UTF8 --no-locale --no-sync')
  control('start', '--log', join(directory, 'log'), '-o', `-k ${directory} -c listen_addresses= -c fsync=off`)
  try {
    // The variables of whoever runs this job could lead to another server.
    for (const name of Object.keys(process.env)) if (name.startsWith('PG')) delete process.env[name]
    Object.assign(process.env, { PGHOST: directory, PGUSER: 'postgres', STRETTO_ENDPOINTS: address })
    user.run(process.execPath, [resolve('bin/stretto.js'), 'wait-ready'])
    const guide = readFileSync('docs/develop/postgresql.md', 'utf8').replaceAll('127.0.0.1:7001', address)
    console.log(user.run(process.execPath, [resolve('.ci/support/readme.mjs'), user.write('guide.md', guide)]))
  } finally {
    control('stop', '--mode', 'immediate')
  }
} finally {
  node.kill()
  await ended
  rmSync(directory, { recursive: true, force: true })
}
