// Asks nodes for their status: those at the endpoints, and the other members that they name.

import { errorText } from '../../lib/base/usage-error.ts'
import type { NodeStatus } from '../../lib/node/status.ts'
import type { NodeHttp } from './node-http.ts'

export interface NodeStatusReport {
  readonly endpoint: string
  readonly status: NodeStatus | null
  readonly error: string | null
}

const nodesMax = 64

/**
 * One report for each endpoint and each other member.
 * Default endpoints that do not respond are left out if another does.
 */
export async function gatherReports(http: NodeHttp, timeoutMs: number, named: boolean): Promise<NodeStatusReport[]> {
  const { endpoints } = http
  const given = await Promise.all(endpoints.map(endpoint => ask(http, endpoint, timeoutMs)))
  const members = new Set(given.flatMap(({ status }) => status?.members.map(member => member.address) ?? []))
  const answered = given.some(({ status }) => status !== null)
  const listed =
    named || !answered ? given : given.filter(({ endpoint, status }) => status !== null || members.has(endpoint))
  const ids = new Set(listed.map(({ status }) => status?.id))
  const others = given
    .flatMap(({ status }) => status?.members ?? [])
    .filter(({ id, address }, at, all) => !ids.has(id) && !endpoints.includes(address) && isFirst(address, at, all))
  const more = await Promise.all(others.slice(0, nodesMax).map(({ address }) => ask(http, address, timeoutMs)))
  return [...listed, ...more]
}

function isFirst(address: string, at: number, all: readonly { readonly address: string }[]): boolean {
  return all.findIndex(member => member.address === address) === at
}

async function ask(http: NodeHttp, endpoint: string, timeoutMs: number): Promise<NodeStatusReport> {
  try {
    const answer = await http.getJson(endpoint, '/status', timeoutMs)
    if (!isStatus(answer)) throw new Error(`${endpoint} is not a stretto node`)
    return { endpoint, status: answer, error: null }
  } catch (error) {
    return { endpoint, status: null, error: errorText(error) }
  }
}

function isStatus(value: unknown): value is NodeStatus {
  return (
    typeof value === 'object' &&
    value !== null &&
    'clusterId' in value &&
    'members' in value &&
    Array.isArray(value.members)
  )
}
