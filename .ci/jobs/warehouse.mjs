// Runs the consumer of examples/warehouse against a real PostgreSQL, through kills of each side, a deploy and its
// rollback. The table must end equal to the machine's, without a second copy of all rows.
import assert from 'node:assert/strict'
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import pg from 'pg'
import { connectMachine } from 'stretto'
import { machineClient } from 'stretto/machine'
import { freePort } from '../support/user-directory.mjs'

const initdb = spawnSync('sh', ['-c', 'command -v initdb'], { encoding: 'utf8' }).stdout.trim()
if (initdb === '') {
  console.log('no initdb here')
  process.exit(77)
}

const rowCount = 100_000
const directory = mkdtempSync(join(tmpdir(), 'stretto-warehouse-'))
// PostgreSQL refuses to run as root.
const nobody = 65_534
const owner = process.getuid() === 0 ? { uid: nobody, gid: nobody } : {}
if (owner.uid !== undefined) chownSync(directory, nobody, nobody)
const control = (...args) =>
  execFileSync(join(dirname(initdb), 'pg_ctl'), ['--silent', '-D', join(directory, 'data'), ...args], {
    ...owner,
    cwd: directory,
    stdio: 'inherit'
  })
const startPostgres = () =>
  control('start', '--log', join(directory, 'log'), '-o', `-k ${directory} -c listen_addresses= -c fsync=off`)
const address = `127.0.0.1:${await freePort()}`
// The variables of whoever runs this job could lead to another server.
for (const name of Object.keys(process.env)) if (/^(PG|STRETTO_)/.test(name)) delete process.env[name]
Object.assign(process.env, { PGHOST: directory, PGUSER: 'postgres', STRETTO_ENDPOINTS: address })

const children = new Map()
let errors = ''
async function kill(name) {
  const child = children.get(name)
  if (child?.kill('SIGKILL')) await once(child, 'exit')
}
async function restart(name, ...args) {
  await kill(name)
  const child = spawn(process.execPath, ['--import=tsx', ...args], { stdio: ['ignore', 'ignore', 'pipe'] })
  child.stderr.on('data', text => (errors += text))
  children.set(name, child)
}
const startArguments = ['start', '--listen', address, '--data-dir', join(directory, 'node'), '--ballast', '0']
const deploy = machine => restart('node', 'bin/stretto.js', ...startArguments, '--machine', machine)
const restartMirror = () => restart('mirror', 'examples/warehouse/mirror.ts')

async function select(text) {
  const sql = new pg.Client()
  await sql.connect()
  return (await sql.query(text).finally(() => sql.end())).rows
}
async function until(what, holds) {
  for (const end = Date.now() + 180_000; !(await holds()); await sleep(100)) assert(Date.now() < end, `${what}\n${errors}`)
}
const storedPosition = async () => (await select('SELECT position FROM mirrors').catch(() => []))[0]?.position
async function awaitProgress() {
  const before = await storedPosition()
  await until('the mirror advances', async () => ![before, null].includes(await storedPosition()))
}

// This release says nothing about the history, and has another rule.
const shop = resolve('examples/warehouse/machine.ts')
const otherRelease = join(directory, 'other.mjs')
writeFileSync(
  otherRelease,
  `import shop from ${JSON.stringify(pathToFileURL(shop))}
  const { historyMs, ...parts } = shop
  export default { ...parts, commands: { ...shop.commands, pay: shop.commands.cancel } }`
)

const connection = connectMachine([address], { timeout: '2m' })
const { call, changes } = machineClient(connection)
let isWriting = true
try {
  control('init', '-o', '--auth=trust --username=postgres --encoding=UTF8 --no-locale --no-sync')
  startPostgres()
  await deploy(shop)
  for (let from = 0; from < rowCount; from += 1_000)
    await Promise.all(Array.from({ length: 1_000 }, (_, at) => call.place({ id: from + at, cents: at })))
  let writes = 0
  const writing = (async () => {
    for (; isWriting; writes++, await sleep(5)) {
      const id = (writes * 7_919) % (rowCount + 1_000)
      await [() => call.pay(id), () => call.cancel(id), () => call.place({ id, cents: writes })][writes % 3]()
    }
  })()
  const restartPostgres = async () => {
    control('stop', '--mode', 'immediate')
    startPostgres()
    await restartMirror()
  }
  const isSynced = async () => (await storedPosition()).split('.').length === 2
  const faults = [restartMirror, restartPostgres, () => deploy(otherRelease), () => deploy(shop)]
  await restartMirror()
  // The first round strikes while the rows are copied, and the second one among their changes.
  for (const round of [1, 2]) {
    for (const fault of faults) {
      await awaitProgress()
      await fault()
    }
    await until(`all rows are copied after round ${round}`, isSynced)
  }
  await awaitProgress()
  isWriting = false
  await writing
  const orders = []
  let last
  for await (const batch of changes({ follow: false })) {
    orders.push(...batch.changes.map(({ key, value }) => ({ id: key, ...value })))
    last = batch.position
  }
  await until('the mirror has everything', async () => (await storedPosition()) === last)
  assert.deepEqual(await select('SELECT id::int, status, cents::int FROM orders ORDER BY id'), orders)
  assert.doesNotMatch(errors, /copying all orders again/)
  console.log(`${orders.length} rows are equal after ${writes} writes and ${2 * faults.length} faults`)
} finally {
  isWriting = false
  for (const name of children.keys()) await kill(name)
  control('stop', '--mode', 'immediate')
  rmSync(directory, { recursive: true, force: true })
}
await connection.close()
