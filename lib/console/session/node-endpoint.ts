// The endpoint of the node that serves a page.

/** The address of a page has no port if that is the default one of its protocol; an endpoint always has one. */
export function endpointOf({ protocol, hostname, port }: Pick<URL, 'protocol' | 'hostname' | 'port'>): string {
  return protocol === 'https:' ? `wss://${hostname}:${port || 443}` : `ws://${hostname}:${port || 80}`
}
