// Whether a node can reach other nodes, or knows of them only through the bucket.
import type { ServerOptions } from '../../options/options.ts'

export type NamingOptions = Pick<ServerOptions, 'id'> & Partial<Pick<ServerOptions, 'cluster' | 'join' | 'dnsCluster'>>

export function namesOthers({ id, cluster = new Map(), join = [], dnsCluster = null }: NamingOptions): boolean {
  return dnsCluster !== null || join.length > 0 || [...cluster.keys()].some(each => each !== id)
}
