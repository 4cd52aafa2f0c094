// What real programs add to the recipes: a worker that sends mails, and users whose addresses a later deploy makes
// unique.
import type { Env } from '../../../../lib/base/env.ts'
import { StrettoError } from '../../../../lib/base/errors/errors.ts'
import { sleep } from '../../../../lib/base/process/sleep.ts'
import type { Client } from '../../../../lib/client/kv-client.ts'
import { createCollection } from '../../../../lib/collection/collection.ts'
import { createQueue } from '../../../../lib/queue/queue.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'

interface Mail {
  readonly number: number
  /** How long its handler takes. */
  readonly ms: number
}

/** What the instances of a shop share outside of the store. */
export class ShopRecord {
  /** The programs that start from now on declare the unique index. */
  hasIndex = false
  users = 0
  /** For each mail, `job.attempt` of every run that has begun. */
  readonly attempts: number[][] = []

  /** Call it only if no instance has crashed or lost its bucket. @throws Violation */
  checkNoRepeats(): void {
    const repeated = this.attempts.filter(runs => runs.length > 1)
    check(repeated.length === 0, 'IL13', () => `orderly deploys have repeated ${repeated.length} jobs`)
  }
}

export type Shop = ReturnType<typeof openShop>

export function openShop(db: Client, env: Env, record: ShopRecord) {
  const { hasIndex, attempts } = record
  const mails = createQueue<Mail>(db, 'mails')
  const users = hasIndex
    ? createCollection(db, 'users/', 'json', { unique: { email: ['email'] } })
    : db.sub('users/', 'json')
  const startWorker = () =>
    mails.work(
      ({ data, attempt, signal }) => {
        attempts[data.number]!.push(attempt)
        return sleep(env, data.ms, signal)
      },
      { onError: () => {} }
    )
  const worker = startWorker()
  const signUp = (email: string): Promise<string> =>
    users.put(String(++record.users), { email }, { timeout: '30s' }).then(
      () => 'stored',
      (error: unknown) => {
        if (!(error instanceof StrettoError)) throw error
        return error.reason === 'not-unique' ? 'refused' : error.message
      }
    )
  return {
    mails,
    startWorker,
    stop: () => worker.stop({ awaitOthers: true }),

    async addMails(count: number, ms = 1_000): Promise<void> {
      const add = () => mails.add({ number: attempts.push([]) - 1, ms }, { timeout: '30s' })
      await Promise.all(Array.from({ length: count }, add))
    },

    /** @throws Violation unless a user can sign up, and with the index only once */
    async checkSignUp(): Promise<void> {
      const email = `${record.users}@example.org`
      for (const expected of hasIndex ? ['stored', 'refused'] : ['stored']) {
        const outcome = await signUp(email)
        check(outcome === expected, 'IU1', () => `a sign-up that should be ${expected} ends with: ${outcome}`)
      }
    }
  }
}
