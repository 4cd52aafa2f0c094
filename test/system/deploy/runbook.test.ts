// Follows the runbook on the set-up of standalone.md, with its configuration file, TLS and logins. The commands come
// from the pages, unchanged. The test adds the faults, and chooses the machine for each command as the text says.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { t } from 'tap'
import type { NodeStatus } from '../../../lib/node/status.ts'
import { Machine, noMachines } from '../../helpers/deploy/machines.ts'
import { until } from '../../helpers/time/awaited.ts'

function matchesIn(page: string, pattern: RegExp): string[] {
  const text = readFileSync(new URL(`../../../docs/${page}.md`, import.meta.url), 'utf8')
  return Array.from(text.matchAll(pattern), ([, code]) => code!)
}

const blocksOf = (page: string): string[] => matchesIn(page, /^ *```\w+\n([\s\S]*?)^ *```$/gm)
const inlineCommandsOf = (page: string): string[] => matchesIn(page, /`((?:stretto|systemctl) [^`]+)`/g)
const blockWith = (page: string, text: string): string => blocksOf(page).find(block => block.includes(text))!

type Step = (commands: string) => Promise<unknown>

/** Passes each code block of a page to its step, so that no block can be added without a test. */
async function follow(page: string, steps: readonly Step[]): Promise<void> {
  const blocks = blocksOf(page)
  assert.equal(blocks.length, steps.length, `each code block of ${page} has a step`)
  for (const [at, step] of steps.entries()) await step(blocks[at]!)
}

const curlWithLogin = 'curl -sS --cacert ca.crt -H "Authorization: Bearer $(cat token)"'

const firstIndexProgram = `
  import { connect } from 'stretto'
  import { createCollection } from 'stretto/collection'
  const db = connect(['10.0.0.1:7001'], { tls: { ca: '../ca.crt' }, tokenFile: '../token', timeout: '60s' })
  await createCollection(db, 'orders/', 'json', { indexes: { status: ['status'] } }).ready()
  await db.close()`

const skip = noMachines || (spawnSync('curl', ['--version']).status !== 0 && 'curl is not installed')

t.test('an operator follows the runbook', { skip }, async site => {
  const workstation = await Machine.first(site, '10.0.0.100')
  const machines = new Map<number, Machine>()
  const on =
    (...numbers: number[]): Step =>
    commands =>
      Promise.all(numbers.map(number => machines.get(number)!.run(commands)))

  /** Runs commands in the operator's shell, which keeps its variables. */
  const operator = (commands: string): Promise<string> =>
    workstation.run(`touch variables; . ./variables; trap 'export -p > variables' EXIT\n${commands}`)

  async function setUpMachine(number: number): Promise<void> {
    const machine = await workstation.addNeighbor(site, `10.0.0.${number}`)
    machines.set(number, machine)
    await machine.run(`install -D -m 644 -t /etc/stretto certs/ca.crt
      for kind in crt key; do install -o stretto -m 600 certs/n${number}.$kind /etc/stretto/node.$kind; done
      echo '${blockWith('operate/standalone', 'tls-ca: /etc/stretto')}' > /etc/stretto/db.yaml`)
  }

  async function statusOf(number: number): Promise<NodeStatus> {
    return JSON.parse(await workstation.run(`${curlWithLogin} https://10.0.0.${number}:7001/status`)) as NodeStatus
  }

  const members = async (): Promise<string[]> =>
    (await statusOf(1)).members.map(({ id, role }) => `${id} ${role}`).toSorted()
  const storedValue = async (): Promise<string> => (await operator('stretto get order -o value')).trim()

  await operator(blockWith('operate/tls', 'stretto certs --cluster n1='))
  await Promise.all([1, 2, 3].map(setUpMachine))
  await on(1, 2, 3)(inlineCommandsOf('operate/standalone').find(command => command.startsWith('systemctl'))!)
  // A service counts as started while its node still waits for the others.
  await workstation.run(`stretto wait-ready --all --endpoints 10.0.0.1:7001 \\
    --tls-ca certs/ca.crt --tls-cert certs/client.crt --tls-key certs/client.key`)
  await workstation.run(`export STRETTO_ENDPOINTS=10.0.0.1:7001 STRETTO_PASSWORD=secret STRETTO_TIMEOUT=60s
    ${blockWith('operate/tls', 'export STRETTO_TLS_CA')}
    { ${blockWith('operate/users', 'stretto auth enable')} } <<< secret
    stretto token create runbook root -o value > token
    stretto put order placed
    cp certs/ca.crt .`)
  const [firstCommands] = blocksOf('runbook/README')
  await operator(`export STRETTO_TIMEOUT=60s\n${firstCommands!.match(/^export .*/gm)!.join('\n')}`)

  await site.test('the commands that look for a cause', async t => {
    // `grep` fails if the log has no such event.
    t.match(await machines.get(1)!.run(`${firstCommands!.trim()} || [ "\${PIPESTATUS[*]}" = '0 1' ]`), '10.0.0.3:7001')
    await follow('runbook/lag', [async curl => t.match(await operator(curl), /^stretto_log_sync_seconds_count \d+$/m)])
  })

  await site.test('a lost quorum', async t => {
    const { clusterId } = await statusOf(1)
    for (const number of [2, 3]) await machines.get(number)!.destroy()
    await follow('runbook/not-ready', [
      curl => until('the reason', async () => (await operator(curl)).includes('no leader is known'))
    ])
    await Promise.all([2, 3].map(setUpMachine))
    await follow('runbook/lost-quorum', [on(1), on(1), on(1), on(1), on(2, 3), operator])
    t.not((await statusOf(1)).clusterId, clusterId)
    t.strictSame(await members(), ['n1 voter', 'n2 voter', 'n3 voter'])
    t.equal(await storedValue(), 'placed')
    await t.rejects(operator('env -u STRETTO_TOKEN_FILE stretto get order'), /requires authentication/)
  })

  await site.test('a replaced machine', async t => {
    await machines.get(3)!.destroy()
    const issueCertificate: Step = commands => operator(commands).then(() => setUpMachine(4))
    await follow('runbook/node-down', [issueCertificate, on(1, 2, 4), on(4), operator])
    // The old nodes must start with the changed file. After that, none remembers which release the lost member ran.
    const [restart] = inlineCommandsOf('runbook/node-down')
    for (const number of [1, 2]) await on(number)(restart!)
    t.strictSame(await members(), ['n1 voter', 'n2 voter', 'n4 voter'])
    t.equal(await storedValue(), 'placed')
    await t.resolves(
      workstation.run(`cd package; node --input-type=module -e "${firstIndexProgram}"`),
      'nothing blocks the first index'
    )
  })

  await site.test('a full disk', async t => {
    const awaitLevel = async (level: NodeStatus['space']): Promise<void> => {
      for (const number of [1, 2, 4])
        await until(`the level ${level} on n${number}`, async () => (await statusOf(number)).space === level)
    }
    // Other files leave 10 MiB more than the 128 MiB below which the alert fires on these disks.
    await on(1, 2, 4)('fallocate -l $(($(df -m --output=avail /var/lib | tail -1) - 138))M /var/lib/other')
    await awaitLevel('ample')
    await operator(`for key in {1..16}; do
      head -c 1M /dev/urandom | ${curlWithLogin} -f -X PUT --data-binary @- https://10.0.0.1:7001/v1/kv/tmp/$key
    done`)
    await awaitLevel('low')
    // This cluster is a store, so the section for defined machines does not apply.
    for (const command of inlineCommandsOf('runbook/disk-space'))
      if (!command.startsWith('stretto machine ')) await operator(command)
    await awaitLevel('ample')
    t.equal(await storedValue(), 'placed')
  })
})
