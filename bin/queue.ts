// `stretto queue ...`: shows the counts and dead jobs of job queues, and retries or removes jobs.
import type { Command } from 'commander'
import type { Client } from '../lib/client/client.ts'
import { listQueues } from '../lib/client/queue/queue-names.ts'
import { createQueue, type DeadJobs, type JobInfo, type JobQueue } from '../lib/client/queue.ts'
import { jsonOfBytes } from '../lib/node/json-entry.ts'
import { type Action, type Actions, addActions, printDone } from './support/actions.ts'
import type { ClientOptions } from './support/client-options.ts'
import { CommandError, exitCode } from './support/exit-code.ts'
import { formatBytes, formatText, outputOf, printJson, printRows, printTable, printValue } from './support/print.ts'

interface QueueOptions extends ClientOptions {
  readonly namespace?: string
}

const actions: Actions<QueueOptions> = {
  list: {
    takes: '[NAME]',
    summary: 'count the waiting, delayed, active and dead jobs of all queues, or of one',
    prepare:
      ([name], options) =>
      db =>
        printCounts(db, name, options)
  },
  dead: {
    takes: 'NAME',
    summary: 'list the jobs that have used up their attempts, with their last error',
    prepare:
      ([name], options) =>
      db =>
        printDead(queueOf(db, name!, options), options)
  },
  retry: changeOfJob('retry', 'make a dead job due again', 'retried', 'dead job'),
  remove: changeOfJob('remove', 'delete a waiting, delayed or dead job', 'removed', 'waiting, delayed or dead job')
}

export function queue(command: Command): void {
  command.option('--namespace <prefix>', 'the prefix of the namespace that contains the queue')
  addActions(command, actions, 'list')
}

function changeOfJob(method: 'retry' | 'remove', summary: string, done: string, wanted: string): Action<QueueOptions> {
  return {
    takes: 'NAME ID',
    summary,
    prepare:
      ([name = '', id = ''], options) =>
      async db => {
        if (await queueOf(db, name, options)[method](id)) {
          return printDone(options, { queue: name, id }, `job '${formatText(id)}' ${done}`)
        }
        throw new CommandError(
          exitCode.notFound,
          `the queue '${formatText(name)}' has no ${wanted} '${formatText(id)}'`
        )
      }
  }
}

function queueOf(db: Client<Uint8Array>, name: string, { namespace = '' }: QueueOptions): JobQueue<Uint8Array> {
  return createQueue(db.namespace(namespace), name, 'bytes')
}

async function printCounts(db: Client<Uint8Array>, only: string | undefined, options: QueueOptions): Promise<void> {
  const names = only === undefined ? await listQueues(db.namespace(options.namespace ?? '')) : [only]
  const output = outputOf(options)
  const rows: string[][] = []
  for (const name of names) {
    const counts = await queueOf(db, name, options).counts()
    if (output === 'json') printJson({ queue: name, ...counts })
    else if (output === 'value') printValue(name)
    else rows.push([formatText(name), ...[counts.waiting, counts.delayed, counts.active, counts.dead].map(String)])
  }
  if (output === 'table') await printTable(['queue', 'waiting', 'delayed', 'active', 'dead'], rows)
}

async function printDead(jobs: JobQueue<Uint8Array>, options: QueueOptions): Promise<void> {
  const output = outputOf(options)
  if (output === 'table') return void (await printRows(['id', 'since', 'failures', 'error', 'data'], deadRows(jobs)))
  for await (const { id, time, failures, error, data } of deadJobs(jobs)) {
    if (output === 'value') printValue(id)
    else printJson({ id, time, failures, error, ...jsonOfBytes('data', data!) })
  }
}

async function* deadRows(jobs: JobQueue<Uint8Array>): AsyncGenerator<string[]> {
  for await (const { id, time, failures, error, data } of deadJobs(jobs)) {
    yield [formatText(id), new Date(time).toISOString(), String(failures), formatText(error ?? ''), formatBytes(data!)]
  }
}

async function* deadJobs(jobs: JobQueue<Uint8Array>): AsyncGenerator<JobInfo<Uint8Array>> {
  let cursor: string | null = null
  do {
    const page: DeadJobs<Uint8Array> = await jobs.dead({ cursor })
    yield* page.jobs
    cursor = page.cursor
  } while (cursor !== null)
}
