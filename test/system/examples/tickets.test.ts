// The ticket servers keep their holds, their live seat plan, their mails and their history when the leader is killed.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { t } from 'tap'
import { freeBasePort } from '../../helpers/cluster/free-base-port.ts'
import { until } from '../../helpers/time/awaited.ts'
import { compileProgram } from '../../tools/runner/compile.ts'

t.test('a hold passes to the next buyer under another leader', async t => {
  const program = await compileProgram('examples/tickets/server.ts')
  const port = await freeBasePort(6)
  const options = { cwd: t.testdir({}), env: { ...process.env, PORT: String(port), HOLD: '5s' } }
  const servers = ['1', '2', '3'].map(number => spawn(process.execPath, [program, number], options))
  const ends = servers.map(server => once(server, 'close'))
  t.teardown(() => Promise.all([...servers.map(server => Promise.resolve(server.kill('SIGKILL'))), ...ends]))
  let output = ''
  for (const stream of servers.flatMap(({ stdout, stderr }) => [stdout, stderr]))
    stream.on('data', text => (output += text))
  await until('three servers', () => output.split('listening on').length === 4)
  const leader = await until('a leader', async () => {
    const status = (await (await fetch(`http://127.0.0.1:${port + 3}/status`)).json()) as { leader: string | null }
    return status.leader
  })
  const leaderAt = Number(leader.slice(1)) - 1
  const base = `http://127.0.0.1:${port + ((leaderAt + 1) % 3)}`
  const requestIds: (string | null)[] = []
  const post = async (command: string, name: string, id = 'A7') => {
    const body = JSON.stringify({ id, buyer: `${name}@example.com` })
    const response = await fetch(`${base}/${command}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body
    })
    if (response.ok) requestIds.push(response.headers.get('request-id'))
    return { status: response.status, ...((await response.json()) as { confirmation?: string }) }
  }
  const plans = (await fetch(`${base}/plan`)).body!.pipeThrough(new TextDecoderStream())

  t.has(await post('hold', 'first', 'Z9'), { status: 400 })
  t.strictSame(await post('hold', 'first'), { status: 200, ahead: 0 })
  t.strictSame(await post('hold', 'second'), { status: 200, ahead: 1 })
  servers[leaderAt]!.kill('SIGKILL')
  await until('the offer', () => output.includes('to second@example.com: Seat A7 is now held for you.'))
  t.has(await post('buy', 'first'), { status: 409, code: 'NOT_YOURS' })
  const { confirmation } = await post('buy', 'second')
  await until('the confirmation', () => output.includes(`mail ${confirmation} to second@example.com: You have bought`))
  let shown = ''
  for await (const text of plans) if ((shown += text).includes('true')) break
  t.strictSame(shown.match(/\[.*\]/g), ['[]', '[{"id":"A7","sold":false}]', '[{"id":"A7","sold":true}]'])

  const history = await (await fetch(`${base}/history/A7`)).text()
  const runs = JSON.parse(history) as { rule: string; caller?: object }[]
  const [first, second, third] = requestIds.map(request => ({ request, server: `n${((leaderAt + 1) % 3) + 1}` }))
  t.strictSame(
    runs.map(({ rule, caller }) => [rule, caller]),
    [
      ['hold', first],
      ['hold', second],
      ['expiry', undefined],
      ['buy', third]
    ]
  )
  t.notMatch(history, '@example.com')
})
