// `stretto init`: creates the cluster of nodes that wait for this command, or for addresses that are gone for good.
import { setTimeout as sleep } from 'node:timers/promises'
import type { Command } from 'commander'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { errorText } from '../../lib/base/errors/usage-error.ts'
import { parseDuration } from '../../lib/base/text/duration-text.ts'
import { goneAfterMs } from '../../lib/network/bootstrap-contacts.ts'
import type { NodeStatus } from '../../lib/node/status.ts'
import { NodeHttp } from '../support/cluster/node-http.ts'
import { addClientOptions, type ClientOptions } from '../support/options/client-options.ts'
import { readLogin } from '../support/options/login-options.ts'
import { outputOf, printJson, printLine } from '../support/output/print.ts'

const pollMs = 200

export function init(command: Command): void {
  addClientOptions(command, '60s')
  command.addHelpText(
    'after',
    `
Run this command once, against any of the waiting nodes. It is refused if a cluster already exists.
It also overrules every address that has not answered for ${goneAfterMs / 1_000} seconds: make sure that no cluster is running there.`
  )
  command.action(runInit)
}

async function runInit(options: ClientOptions): Promise<void> {
  const http = new NodeHttp(options, await readLogin(options))
  const deadline = performance.now() + parseDuration(options.timeout)
  const endpoint = await callInit(http, deadline)
  for (;;) {
    const leftMs = deadline - performance.now()
    // Each call overrules the addresses that have been silent for long enough by then.
    // It is refused once there is a cluster.
    await http.getJson(endpoint, '/init', Math.max(leftMs, pollMs), 'POST')
    const status = await askStatus(http, endpoint, Math.max(leftMs, pollMs))
    if (status.clusterId !== '' && status.members.length > 0) {
      const { clusterId, members } = status
      if (outputOf(options) === 'json') printJson({ clusterId, members })
      else printLine(`cluster ${clusterId} has the members ${members.map(({ id }) => id).join(', ')}`)
      return
    }
    if (leftMs <= pollMs) {
      const text = `the cluster will be created once its nodes have found each other: ${status.reasons.join('; ')}`
      throw new StrettoError('UNAVAILABLE', text, { fate: 'not-applied' })
    }
    await sleep(pollMs)
  }
}

/**
 * Resolves with the node that has accepted the call.
 * One that joins others, or does not respond, leaves it to the next one.
 */
async function callInit(http: NodeHttp, deadline: number): Promise<string> {
  let refusal: Error | null = null
  for (const endpoint of http.endpoints) {
    try {
      const leftMs = Math.max(pollMs, deadline - performance.now())
      const { error } = (await http.getJson(endpoint, '/init', leftMs, 'POST')) as { readonly error?: string }
      if (error === undefined) return endpoint
      refusal = new StrettoError('CONDITION_FAILED', error)
      if ((await askStatus(http, endpoint, leftMs)).clusterId !== '') throw refusal
    } catch (error) {
      if (error === refusal || http.refusal !== null) throw error
      refusal ??= new StrettoError('UNAVAILABLE', `${endpoint}: ${errorText(error)}`, { fate: 'not-applied' })
    }
  }
  throw refusal!
}

async function askStatus(http: NodeHttp, endpoint: string, timeoutMs: number): Promise<NodeStatus> {
  return (await http.getJson(endpoint, '/status', timeoutMs)) as NodeStatus
}
