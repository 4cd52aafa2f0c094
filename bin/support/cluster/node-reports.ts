// Asks nodes for their status: those at the endpoints, and the other members that they name.

import { errorText } from '../../../lib/base/errors/usage-error.ts'
import type { NodeStatus } from '../../../lib/node/status.ts'
import type { NodeHttp } from './node-http.ts'

export interface NodeStatusReport {
  readonly endpoint: string
  readonly status: NodeStatus | null
  readonly error: string | null
  /** The id of the member that the answering nodes know at this address. */
  readonly id?: string | undefined
  /** The node runs, and has answered with `error` instead of its status. */
  readonly isRefusal?: true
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
  const reports = [...listed, ...more]
  const known = reports.flatMap(({ status }) => status?.members ?? [])
  return reports.map(report => ({ ...report, id: known.find(({ address }) => address === report.endpoint)?.id }))
}

function isFirst(address: string, at: number, all: readonly { readonly address: string }[]): boolean {
  return all.findIndex(member => member.address === address) === at
}

async function ask(http: NodeHttp, endpoint: string, timeoutMs: number): Promise<NodeStatusReport> {
  const deadline = performance.now() + timeoutMs
  try {
    const answer = await http.getJson(endpoint, '/status', timeoutMs)
    if (isStatus(answer)) return { endpoint, status: answer, error: null }
    if (!isErrorOfNode(answer)) throw new Error(`${endpoint} is not a stretto node`)
    const reasons = await reasonsOf(http, endpoint, Math.max(1, deadline - performance.now()))
    const error = [...reasons.filter(reason => !answer.error.includes(reason)), answer.error].join('; ')
    return { endpoint, status: null, error, isRefusal: true }
  } catch (error) {
    return { endpoint, status: null, error: errorText(error) }
  }
}

/** A node that waits for its cluster cannot verify a login. Its readiness needs none, and says what it waits for. */
async function reasonsOf(http: NodeHttp, endpoint: string, timeoutMs: number): Promise<string[]> {
  const answer = await http.getJson(endpoint, '/readyz', timeoutMs).catch(() => null)
  const { reasons } = (answer ?? {}) as { readonly reasons?: unknown }
  return Array.isArray(reasons) ? reasons.map(String) : []
}

function isErrorOfNode(value: unknown): value is { readonly error: string } {
  const { error, code, fate } = (value ?? {}) as Readonly<Record<string, unknown>>
  return typeof error === 'string' && (code === 'UNAVAILABLE' || typeof fate === 'string')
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
