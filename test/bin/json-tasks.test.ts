// What an operator sees and changes of the tasks of a `jsonMachine`, with nodes in this process.
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { type EmbeddedNode, jsonClient, jsonMachine, startNode, type TaskContext } from '../../lib/embedded/embed.ts'
import { type EffectAttempt, effect, timer } from '../../lib/machine/machine.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { until } from '../helpers/time/awaited.ts'

const state = { fee: timer(), mail: effect<string>() }

class Bank {
  fees: string[] = []

  apply(account: string, context: TaskContext<typeof state, string>): void {
    context.state.fee.after(account, 0)
  }

  query(_question: null): string[] {
    return this.fees
  }
}

/** The rule fails after it has changed the machine, for as long as `isBroken` says so. */
function createBank(isBroken = (): boolean => false) {
  return jsonMachine(new Bank(), {
    state,
    timers: {
      fee({ state: { mail }, publish }, account) {
        this.fees.push(account)
        mail(account)
        publish(`${account} ${this.fees.length}`)
        if (isBroken()) throw new RangeError('the fee is unknown')
      }
    }
  })
}

function setUp(t: Test) {
  const directory = t.testdir({})
  const [warnings, audited, mails]: [string[], unknown[], string[]] = [[], [], []]
  const log = {
    info: (facts: object) => void ('call' in facts && audited.push(facts.call)),
    warn: (_facts: object, text: string) => void warnings.push(text),
    error() {}
  }
  const tokens = { token: 'client', adminToken: 'admin' }
  const options = { ...tokens, log, id: 'n1', dataDir: join(directory, 'data'), listen: '127.0.0.1:0', ballast: '0' }
  const effects = { mail: (account: string, { id }: EffectAttempt) => void mails.push(`${account} ${id}`) }
  const use = async (starting: Promise<EmbeddedNode>) => {
    const node = await starting
    t.teardown(() => node.stop())
    await node.ready()
    const withToken = (token: string) => (line: string) =>
      runCommand([...line.split(' '), '--endpoints', node.address], { env: { STRETTO_TOKEN: token } })
    const headers = { authorization: 'Bearer admin' }
    const metrics = async () => (await fetch(`http://${node.address}/metrics`, { headers })).text()
    return { node, bank: jsonClient<Bank>(node), client: withToken('client'), admin: withToken('admin'), metrics }
  }
  return { directory, options, effects, use, warnings, audited, mails }
}

t.test('a rule that has thrown is listed, and runs again only by the retry of an administrator', async t => {
  const { options, effects, use, warnings, audited, mails } = setUp(t)
  let isBroken = true
  const { bank, client, admin, metrics } = await use(
    startNode({ ...options, machine: createBank(() => isBroken), effects })
  )
  const events = bank.events()
  t.match(await client('call "ann"'), { code: 0 })
  await until('the rule fails', () => warnings.some(text => text.includes('the timer fee has failed')))
  const listed = (await admin('machine timers fee --failing -o table')).out
  t.match(listed, /"ann".*after a retry\W+1\W+RangeError: the fee is unknown/)
  t.match(await metrics(), /^stretto_machine_failing_tasks\{.*"fee".*\} 1$/m)
  t.match(await client('query null -o json'), { out: '{"result":["ann"]}\n' })
  isBroken = false
  t.match(await client('machine retry timer fee'), { err: /adminToken/ })
  t.match(await admin('machine retry timer fee -o table'), { code: 0, out: 'retried 1 timer\n' })
  t.equal((await events.next()).value!.event, 'ann 2', 'the failed run has published nothing')
  await events.return!()
  await until('the mail is sent', async () => (await admin('machine effects mail -o value')).out === '')
  t.equal(mails.length, 1)
  t.equal(audited.at(-1), 'machine retry timer fee')
})

t.test('a refused cancel or retry was not applied, before the first task and after it', async t => {
  const { options, effects, use } = setUp(t)
  const { bank, admin } = await use(startNode({ ...options, machine: createBank(), effects, pauseTasks: true }))
  const check = async (line: string, cause: string): Promise<void> => {
    const { code, err } = await admin(line)
    t.match({ code, err }, { code: 1, err: cause }, line)
    t.notMatch(err, /may have/)
  }
  await check('machine cancel timer fee "ann"', 'has never had a timer')
  await check('machine retry timer fee', 'has never had a timer')
  await bank.propose('ann')
  await check('machine cancel timer fee "ann" true', 'a key must be')
  t.match(await admin('machine cancel timer fee "ann"'), { code: 0, out: '{"cancelled":1}' })
})

t.test('tasks outlast a pause, a release that declares none, and a restore', async t => {
  const { directory, options, effects, use, warnings, mails } = setUp(t)
  const paused = await use(startNode({ ...options, machine: createBank(), effects, pauseTasks: true }))
  for (const account of ['ann', 'bob']) await paused.bank.propose(account)
  await until('the leader has had a turn', () => warnings.some(text => text.includes('paused')))
  await paused.node.stop()

  const bare = await use(startNode({ ...options, machine: jsonMachine(new Bank()) }))
  t.match(warnings.join('\n'), 'this release does not declare the stored timer fee')
  t.match(await bare.admin('machine cancel timer fee "bob"'), { code: 0 })
  t.strictSame(await bare.bank.query(null), [])
  const [file, dataDir, { address }] = [join(directory, 'backup'), join(directory, 'restored'), bare.node]
  await bare.admin(`snapshot save ${file}`)
  await bare.node.stop()

  const restore = ['snapshot', 'restore', file, '--id', 'n1', '--data-dir', dataDir, '--cluster', `n1=${address}`]
  t.match(await runCommand(restore), { code: 0 })
  const restored = await use(startNode({ ...options, listen: address, dataDir, machine: createBank(), effects }))
  await until('the mail is sent', () => mails.length > 0)
  t.strictSame(await restored.bank.query(null), ['ann'])
})
