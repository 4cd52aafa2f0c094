// Each recipe of the last release gets the current one, as by `npm update`, and then goes back, under a mixed load.
// A further deploy of the current release then adds the first index.
import { ok } from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { copyFileSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { noContainers } from '../../helpers/deploy/containers.ts'
import { type Instance, setUpRecipe } from '../../helpers/deploy/recipe-site.ts'
import { until } from '../../helpers/time/awaited.ts'
import { lastRelease, releasedProgram, repository } from './released-program.ts'

const packages = { last: (await releasedProgram(lastRelease)).directory, current: repository, indexed: repository }
type Release = keyof typeof packages

/** The program of the last release, with a shop in place of its counter, and a timeout for slow machines. */
function programOf(name: string): string {
  const page = execFileSync('git', ['show', `${lastRelease}:docs/operate/${name}.md`], {
    cwd: repository,
    encoding: 'utf8'
  })
  const program = /```js app.mjs\n(.*?)```/s.exec(page)![1]!
  const shop = program.replace('log: console', "$&, timeout: '60s'").replace(/`visit .*`/, 'await serve(request.url)')
  return `import { createShop } from './mixed-load.mjs'\n${shop}\nconst serve = createShop(store)\n`
}

async function setUp(t: Test, name: string) {
  const site = await setUpRecipe(t, name)
  t.match(await site.run('snapshot prepare'), { code: 0 })
  for (const [release, directory] of Object.entries(packages)) {
    const application = join(site.directory, release)
    mkdirSync(join(application, 'node_modules'), { recursive: true })
    symlinkSync(directory, join(application, 'node_modules/stretto'))
    copyFileSync(join(repository, 'test/system/compat/mixed-load.mjs'), join(application, 'mixed-load.mjs'))
    writeFileSync(join(application, 'app.mjs'), programOf(name))
  }
  let orders = 0
  const order = async (instance: Instance): Promise<void> => {
    const id = String(++orders)
    ok((await instance.get(`/${id}`)) === id, `order ${id} has failed: ${instance.out}`)
  }
  return {
    ...site,
    start: (release: Release, host: number, variables = {}) =>
      site.start(
        `10-0-0-${host}`,
        { ...variables, ...(release === 'indexed' && { HAS_INDEX: '1' }) },
        `${release}/app.mjs`
      ),
    /** Sends orders to the instance until `step` has ended, and at least three. None may fail. */
    async underLoad(instance: Instance, step: Promise<unknown>): Promise<void> {
      const progress = { hasEnded: false }
      const load = async (): Promise<void> => {
        for (let count = 0; count < 3 || !progress.hasEnded; count++) await order(instance)
      }
      await Promise.all([step.finally(() => (progress.hasEnded = true)), load()])
    },
    async checkIndex(instance: Instance): Promise<void> {
      t.same([await instance.get('/sign-up'), await instance.get('/sign-up')], ['stored', 'not-unique'])
    },
    async checkTotals(instance: Instance): Promise<void> {
      const totals = async () => (await instance.get('/totals'))?.split(' ').map(Number) ?? []
      await until('the jobs of all orders', async () => ((await totals())[1] ?? 0) >= orders)
      t.same(await totals(), [orders, orders, orders, orders], 'each order is stored once, and its job has run once')
    }
  }
}

const deploys = ['current', 'last', 'indexed'] as const

t.test('three machines with disks', { skip: noContainers }, async t => {
  const site = await setUp(t, 'three-machines')
  t.match(await site.run('stretto certs'), { code: 0 })
  const start = (release: Release, at: number) =>
    site.start(release, at + 1, { NODE_ID: `n${at + 1}`, DATA_DIR: `data/${at}` })
  const instances = [0, 1, 2].map(at => start('last', at))
  await Promise.all(instances.map(each => each.passes('/ready')))
  for (const release of deploys) {
    for (const at of instances.keys()) {
      const replace = async (): Promise<void> => {
        t.equal(await instances[at]!.stop(), 0)
        instances[at] = start(release, at)
        await instances[at].passes('/ready')
      }
      await site.underLoad(instances[(at + 1) % 3]!, replace())
    }
    for (const instance of instances) await site.checkTotals(instance)
  }
  t.equal(await instances[0]!.stop(), 0)
  await site.checkIndex(instances[1]!)
  await Promise.all(instances.map(each => each.stop('SIGKILL')))
})

t.test('containers without volumes', { skip: noContainers }, async t => {
  const site = await setUp(t, 'containers')
  const list = (hosts: readonly number[]): void =>
    writeFileSync(join(site.directory, 'hosts'), hosts.map(n => `10.0.0.${n} shop.internal\n`).join(''))
  let hosts = [1, 2, 3]
  list(hosts)
  let blue = hosts.map(host => site.start('last', host))
  await Promise.all(blue.map(each => each.passes('/ready')))
  for (const release of deploys) {
    const greenHosts = hosts.map(host => host + 3)
    list([...hosts, ...greenHosts])
    const green = greenHosts.map(host => site.start(release, host))
    await site.underLoad(blue[0]!, Promise.all(green.map(each => each.passes('/ready'))))
    await site.underLoad(green[0]!, Promise.all(blue.map(async each => t.equal(await each.stop(), 0))))
    hosts = greenHosts
    blue = green
    list(hosts)
    await site.checkTotals(green[1]!)
  }
  // The retired containers of both releases are still learners.
  await site.checkIndex(blue[0]!)
  await Promise.all(blue.map(each => each.stop()))
  list([10])
  const restored = site.start('last', 10)
  await site.checkTotals(restored)
  await restored.stop('SIGKILL')
})

t.test('one container that scales to zero', { skip: noContainers }, async t => {
  const site = await setUp(t, 'one-container')
  let previous: Instance | null = null
  for (const [at, release] of (['last', ...deploys] as const).entries()) {
    const next = site.start(release, at + 1)
    await (previous === null ? next.passes('/live') : site.underLoad(previous, next.passes('/live')))
    // The previous instance is still running, so these orders need the handover.
    await site.underLoad(next, Promise.resolve())
    if (previous !== null) t.equal(await previous.stop(), 0)
    await site.checkTotals(next)
    previous = next
  }
  await site.checkIndex(previous!)

  // A handover lets the running jobs finish.
  const [old, next] = [previous!, site.start('indexed', 9)]
  t.equal(await old.get('/labels'), 'added')
  await next.passes('/totals')
  t.equal(await old.stop(), 0)
  const labelsOf = ({ out }: Instance): string[] => out.match(/printed label \d+\./g) ?? []
  await until('a label of the next instance', () => labelsOf(next).length > 0)
  t.match(await next.get('/active-labels'), /^[01]$/, 'no job of the old instance is left to run again')
  const labels = [old, next].flatMap(labelsOf)
  t.same(labels, [...new Set(labels)], 'no job has run twice')
  await next.stop('SIGKILL')
})
