// Runs the program of each recipe as the manual has it, through a deploy and through the worst case that it names.
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { noContainers } from '../../helpers/deploy/containers.ts'
import { type Instance, setUpRecipe } from '../../helpers/deploy/recipe-site.ts'
import { beginEndlessWork, writeSlowProgram } from '../../helpers/deploy/slow-program.ts'
import { until } from '../../helpers/time/awaited.ts'

const mistyped = { BACKUP_URL: 'file:///mnt/bakcup' }
const unprepared = /stretto snapshot prepare file:\/\/\/mnt\/bakcup/
const withCertificate =
  'export STRETTO_TLS_CA=certs/ca.crt STRETTO_TLS_CERT=certs/client.crt STRETTO_TLS_KEY=certs/client.key\n'
const typedPassword = 'echo a-long-password | '
/** Like the console, this command has neither a certificate nor the peer secret. */
const readAsOperator = 'STRETTO_PASSWORD=a-long-password npx stretto get visits --user operator --endpoints'

const areReady = (instances: readonly Instance[]) => Promise.all(instances.map(each => each.passes('/ready')))

/** A call that has timed out may count a visit too. */
async function visit(instance: Instance): Promise<number> {
  return Number(/\d+/.exec(await until('a visit', () => instance.get('/')))![0])
}

t.test('three machines with disks', { skip: noContainers }, async t => {
  const site = await setUpRecipe(t, 'three-machines')
  t.match(await site.run('stretto certs'), { code: 0 })
  t.match(await site.run('snapshot prepare'), { code: 0 })
  const start = (n: number, more = {}, program?: string) =>
    site.start(`10-0-0-${n}`, { NODE_ID: `n${n}`, DATA_DIR: `data/n${n}`, ZONE: `zone-${n}`, ...more }, program)
  let instances = [1, 2, 3].map(n => start(n))
  await areReady(instances)
  const first = await visit(instances[0]!)
  t.match(await site.run('stretto status'), { code: 0, out: /"criticalZones":\[\]/ })
  const stranger = await site.run('npx stretto get visits --endpoints 10.0.0.1:7001 --tls-ca certs/ca.crt')
  t.match(stranger, { code: 7 }, 'a stranger is refused')
  t.match(await site.run('user add', withCertificate + typedPassword), { code: 0 })
  t.match(
    await site.run(`${readAsOperator} 10.0.0.1:7001 --tls-ca certs/ca.crt`),
    { code: 0 },
    'the operator can log in'
  )

  await instances[0]!.stop('SIGKILL')
  const second = await visit(instances[1]!)
  t.ok(second > first, 'two instances serve')
  const wrong = start(1, mistyped)
  const check = () => site.run('npx stretto wait-ready --timeout 1s --endpoints 10.0.0.1:7001', withCertificate)
  await until('wait-ready names the mistyped URL', async () => unprepared.test((await check()).out))
  t.equal(await wrong.get('/ready'), null)
  await wrong.stop()
  const listed = 'STRETTO_BACKUP_KEY=$BACKUP_KEY npx stretto snapshot list $BACKUP_URL'
  await until('a full backup', async () => (await site.run(listed)).code === 0)
  t.same(await Promise.all(instances.slice(1).map(each => each.stop())), [0, 0])

  rmSync(join(site.directory, 'data'), { recursive: true })
  const slow = writeSlowProgram(site)
  instances = [1, 2, 3].map(n => start(n, {}, slow))
  await areReady(instances)
  t.ok((await visit(instances[2]!)) > second, 'new disks begin with the backup')
  await beginEndlessWork(...instances)
  t.same(await Promise.all(instances.map(each => each.stop())), [0, 0, 0])
})

t.test('containers without volumes', { skip: noContainers }, async t => {
  const site = await setUpRecipe(t, 'containers')
  const list = (...hosts: number[]): void =>
    writeFileSync(join(site.directory, 'hosts'), hosts.map(n => `10.0.0.${n} shop.internal\n`).join(''))
  const slow = writeSlowProgram(site)
  const start = (n: number) => site.start(`10-0-0-${n}`, {}, slow)
  t.match(await site.run('snapshot prepare'), { code: 0 })
  list(1, 2, 3)
  const blue = [1, 2, 3].map(start)
  await areReady(blue)
  const first = await visit(blue[0]!)
  t.match(await site.run('stretto status'), { code: 0, out: /10-0-0-3/ })
  t.match(await site.run('npx stretto get visits --endpoints ws://10.0.0.1:7001'), { code: 7 }, 'a stranger is refused')
  t.match(await site.run('user add', typedPassword), { code: 0 })
  t.match(await site.run(`${readAsOperator} ws://shop.internal:7001`), { code: 0 }, 'the operator can log in')

  list(1, 2, 3, 6)
  await t.rejects(site.start('10-0-0-6', mistyped).passes('/ready'), { message: unprepared })

  await beginEndlessWork(...blue)
  list(1, 2, 3, 4)
  const green = start(4)
  await green.passes('/ready')
  t.same(await Promise.all(blue.map(each => each.stop())), [0, 0, 0])
  list(4)
  const second = await visit(green)
  t.ok(second > first, 'the data has moved to the new instance')
  await until('the job on the new instance', () => green.out.includes('a job hangs'))

  t.equal(await green.stop(), 0)
  list(5)
  const last = site.start('10-0-0-5')
  t.ok((await visit(last)) > second, 'the next instance restores the backup')

  await last.stop('SIGKILL')
  list(7)
  const cancelled = start(7)
  await until('the start of the program', () => cancelled.out.includes('the program waits'))
  t.equal(await cancelled.stop(), 0, 'a program stops in order while it waits for its store')
  list(8)
  const successor = site.start('10-0-0-8', { CALL_TIMEOUT: '5s' }, slow)
  const hasRestored = async () => successor.out.includes('is ready at') || (await successor.get('/ready')) !== null
  await t.resolves(until('the restore', hasRestored), 'after a kill, the start waits for longer than a call would')
})

t.test('one container that scales to zero', { skip: noContainers }, async t => {
  const site = await setUpRecipe(t, 'one-container')
  t.match(await site.run('snapshot prepare'), { code: 0 })
  const first = site.start('10-0-0-1')
  await first.passes('/live')
  const before = await visit(first)
  await t.rejects(site.start('10-0-0-3', mistyped).passes('/live'), { message: unprepared })
  await first.stop('SIGKILL')

  const second = site.start('10-0-0-2', {}, writeSlowProgram(site))
  const after = await visit(second)
  t.ok(after > before, 'a kill loses no write')
  await beginEndlessWork(second)
  t.equal(await second.stop(), 0)
  t.match(await site.run('snapshot verify'), { code: 0 })
})
