// The stack of an error contains the line that awaits the call.
import { t } from 'tap'
import { ClientHarness, microtasks } from '../../helpers/client/client-harness.ts'

t.test('the stack of an error contains the caller', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  await rig.settled(db.put('k', 'text'))
  async function lateRead() {
    await db.get('k', { timeout: 100 })
  }
  async function otherLateRead() {
    await db.get('n', { timeout: 100 })
  }
  const calls = {
    refusedByTheCluster: async function refusedByTheCluster() {
      await db.put('k', 'v', { ifAbsent: true })
    },
    lateWrite: async function lateWrite() {
      await db.put('k', 'v', { timeout: 100 })
    },
    lateReads: async function lateReads() {
      await Promise.all([db.get('k', { timeout: 100 }), db.get('n', { timeout: 100 })])
    },
    lateRange: async function lateRange() {
      await db.range({ timeout: 100 }).next()
    },
    invalid: async function invalid() {
      await db.put('k', 'v', { ttl: 1 })
    }
  }
  for (const [name, call] of Object.entries(calls)) {
    const error = (await rig.rejection(call())) as Error
    t.match(error.stack, new RegExp(`^StrettoError: .*[^]*\\n    at (async )?(Promise.all|${name})`), name)
    t.match(error.stack, new RegExp(`at (async )?${name} .*caller-stack\\.test\\.ts`), name)
    if (name === 'refusedByTheCluster') for (const node of rig.cluster.nodes) node.intercept = frame => frame[4] !== 69
  }
  const together = [calls.lateWrite, calls.lateReads, lateRead, otherLateRead].map(call => rig.rejection(call()))
  for (const [at, name] of ['lateWrite', 'lateReads', 'lateRead', 'otherLateRead'].entries()) {
    t.match(((await together[at]) as Error).stack, new RegExp(`at (async )?${name} `), `${name}, with others`)
  }
  async function closedWatch() {
    await db.watch().next()
  }
  async function otherClosedWatch() {
    await db.watch().next()
  }
  const watching = [closedWatch, otherClosedWatch].map(call => rig.rejection(call()))
  const unawaited: Error[] = []
  db.get('k', { timeout: 100 }).catch((error: Error) => unawaited.push(error))
  rig.time.run(500)
  await microtasks()
  t.match(unawaited[0]?.stack, /\n    at /, 'without a caller, it is the place where the error was made')
  await rig.settled(db.close())
  for (const [at, name] of ['closedWatch', 'otherClosedWatch'].entries()) {
    t.match(((await watching[at]) as Error).stack, new RegExp(`at (async )?${name} `), name)
  }
})
