// What a node can learn about the machine that it runs on, in order to find itself among the members.
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { connect, isIP } from 'node:net'
import { hostname, networkInterfaces } from 'node:os'
import type { Address } from '../../options/address.ts'

export interface Machine {
  hostname(): string
  /** The IP addresses of all its interfaces. */
  localAddresses(): string[]
  /** Whether a process accepts connections there. */
  isListening(address: Address): Promise<boolean>
  /** The address of this machine that the routing table chooses for the other one; null if there is no route. */
  addressToward(other: Address): Promise<string | null>
}

const connectMsMax = 1_000

export const thisMachine: Machine = { hostname: () => hostname(), localAddresses, isListening, addressToward }

function localAddresses(): string[] {
  return Object.values(networkInterfaces()).flatMap(addresses => addresses?.map(({ address }) => address) ?? [])
}

async function isListening(address: Address): Promise<boolean> {
  const socket = connect(address)
  try {
    await once(socket, 'connect', { signal: AbortSignal.timeout(connectMsMax) })
    return true
  } catch {
    return false
  } finally {
    socket.destroy()
  }
}

/** Connecting a UDP socket sends nothing. */
async function addressToward({ host, port }: Address): Promise<string | null> {
  const socket = createSocket(isIP(host) === 6 ? 'udp6' : 'udp4')
  try {
    socket.connect(port, host)
    await once(socket, 'connect')
    return socket.address().address
  } catch {
    return null
  } finally {
    socket.close()
  }
}
