// Hosts for transport tests: in virtual time over MemoryNet, or in real time over WebSockets and proxies.
import { MemoryNet, MemoryNetwork } from '../../../lib/network/memory-net.ts'
import type { Net } from '../../../lib/network/net.ts'
import { WsNet } from '../../../lib/network/ws-net.ts'
import { peerMessageBytesMax } from '../../../lib/protocol/peer.ts'
import { peerSubprotocol } from '../../../lib/protocol/protocol-version.ts'
import type { TransportRig } from '../suites/transport.ts'
import { eventually, realEnv } from '../time/real-time.ts'
import { VirtualTime } from '../time/virtual-time.ts'
import { TcpProxy } from './tcp-proxy.ts'

export interface MemoryRig extends TransportRig {
  readonly time: VirtualTime
  readonly fabric: MemoryNetwork
}

const hosts = ['n1', 'n2', 'n3', 'n4', 'n5']

export function memoryRig(seed = 1): MemoryRig {
  const time = new VirtualTime(seed)
  const fabric = new MemoryNetwork()
  const nets = new Map<string, Net>()
  const delays = time.env('delays')
  fabric.delayMs = () => 0.1 + delays.random(20) / 10
  const each = (host: string, change: (from: string, to: string) => void) => {
    for (const other of hosts) {
      if (other === host) continue
      change(host, other)
      change(other, host)
    }
  }
  return {
    time,
    fabric,
    net: host => {
      const net = nets.get(host) ?? new MemoryNet(fabric, time.env(host), host)
      nets.set(host, net)
      return net
    },
    env: host => time.env(host),
    listenAt: host => `${host}:7000`,
    dialAt: host => `${host}:7000`,
    listens: () => {},
    freeze: host => each(host, (from, to) => fabric.cut(from, to)),
    thaw: host => each(host, (from, to) => fabric.heal(from, to)),
    until: async condition => time.until(condition),
    end: async () => {}
  }
}

export async function socketRig(): Promise<TransportRig> {
  const ports = new Map<string, number>()
  const proxies = new Map<string, TcpProxy>()
  for (const host of hosts) {
    const proxy = new TcpProxy(() => ports.get(host) ?? 1)
    await proxy.listen()
    proxies.set(host, proxy)
  }
  const net = () =>
    new WsNet({
      env: realEnv,
      messageBytesMax: peerMessageBytesMax,
      subprotocol: peerSubprotocol,
      pingMs: 100,
      silenceMs: 400
    })
  const all = (change: (proxy: TcpProxy) => void) => {
    for (const proxy of proxies.values()) change(proxy)
  }
  return {
    net,
    env: () => realEnv,
    listenAt: () => '127.0.0.1:0',
    dialAt: host => `127.0.0.1:${proxies.get(host)!.port}`,
    listens: (host, port) => void ports.set(host, port),
    freeze: () => all(proxy => proxy.freeze()),
    thaw: () => all(proxy => proxy.thaw()),
    until: eventually,
    end: async () => {
      for (const proxy of proxies.values()) await proxy.close()
    }
  }
}
