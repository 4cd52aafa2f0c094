// Who gets the result of a write from `resolve` while users are disabled.
import t from 'tap'
import type { StrettoError } from '../../../lib/base/errors/errors.ts'
import { clientFrameKind } from '../../../lib/protocol/client.ts'
import { type SimClient, SimClients } from '../../helpers/sim/sim-clients.ts'

const sim = await new SimClients(1, 1).awaitBootstrap()
const anonymous = sim.client()

async function logIn(user: string, role: string): Promise<() => SimClient> {
  const { auth } = anonymous.db
  await auth.addUser(user, null)
  await auth.grantRole(user, role)
  const token = await auth.createToken(user, { user })
  return () => sim.client(undefined, token)
}

/** Returns the id of a put whose answer does not reach its client. */
async function unansweredPut({ db }: SimClient): Promise<string> {
  await db.put('salary', 'secret')
  sim.cluster.memoryNetwork.carry = bytes => bytes[4] === clientFrameKind.applied
  const error = await db.put('salary', 'new', { previous: true, timeout: '1s' }).catch((error: unknown) => error)
  sim.cluster.memoryNetwork.carry = null
  return (error as StrettoError).operationId!
}

t.test('a limited login gets the fate of the writes of others, and no value', async t => {
  const previousValues = async (): Promise<unknown[][]> => {
    await anonymous.db.auth.addRole('payroll')
    await anonymous.db.auth.grantPermission('payroll', 'readwrite', { prefix: 'salary' })
    await anonymous.db.auth.addRole('viewer')
    const [payroll, viewer] = [await logIn('payroll', 'payroll'), await logIn('viewer', 'viewer')]
    const askers = [payroll(), viewer(), (await logIn('root', 'root'))(), anonymous]
    const found: unknown[][] = []
    for (const writer of [payroll(), sim.client()]) {
      const operationId = await unansweredPut(writer)
      const outcomes = await Promise.all(askers.map(({ db }) => db.resolve(operationId)))
      found.push(outcomes.map(each => (typeof each === 'string' ? each : each.applied.previous?.value)))
    }
    return found
  }
  t.strictSame(await sim.end(previousValues()), [
    ['secret', undefined, 'secret', 'secret'],
    [undefined, undefined, 'secret', 'secret']
  ])
})
