// The lasting impairments of a node: how each one is simulated, and how much it may slow a commit down.
import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import type { Testbed } from '../../../tools/scoreboard/testbed/testbed.ts'

interface Target {
  readonly testbed: Testbed
  readonly node: SimNode
  /** When the impairment ends. */
  readonly endAt: number
}

export interface Impairment {
  /** What it adds to a commit that needs this node; Infinity if no majority can rely on the node. */
  readonly commitMs: number
  /** The process is not restarted before the end. */
  readonly staysDown?: boolean
  readonly begin: (target: Target) => unknown
}

const unusable = Number.POSITIVE_INFINITY
const blockedMs = 800

export const impairments = {
  down: { commitMs: unusable, staysDown: true, begin: ({ node }) => node.crash('killed') },
  /** A power failure closes no connection. */
  off: { commitMs: unusable, staysDown: true, begin: ({ node }) => node.crash('power') },
  restart: { commitMs: unusable, begin: ({ node }) => node.stop() },
  looping: { commitMs: unusable, begin: target => repeat(target, 2_500, () => target.node.crash('killed')) },
  frozen: { commitMs: unusable, begin: ({ testbed, node, endAt }) => node.stall(endAt - testbed.now) },
  blocked: { commitMs: blockedMs, begin: blockEventLoop },
  clock: { commitMs: 0, begin: doubleClockRate },

  slow300: slowSyncs(300),
  slow700: slowSyncs(700),
  slow1000: slowSyncs(1_000),
  slow1500: slowSyncs(1_500),
  slow2000: slowSyncs(2_000),
  slow3000: slowSyncs(3_000),
  hung: { commitMs: unusable, begin: target => changeDisk(target, { hungUntil: target.endAt }) },
  hiccup: { commitMs: 0, begin: target => changeDisk(target, { hungUntil: target.testbed.now + 3_000 }) },
  full: { commitMs: unusable, begin: target => changeDisk(target, { full: true, space: 'none' }) },
  eio: { commitMs: unusable, begin: target => changeDisk(target, { readErrorChance: 1 }) },

  thin: { commitMs: 100, begin: limitBandwidth },
  lossy: { commitMs: 400, begin: losePackets },
  deaf: { commitMs: unusable, begin: target => cut(target, 'incoming') },
  mute: { commitMs: unusable, begin: target => cut(target, 'outgoing') },
  flapping: { commitMs: unusable, begin: target => repeat(target, 3_000, () => isolate(target, 1_500)) }
} satisfies Record<string, Impairment>

export type ImpairmentName = keyof typeof impairments

function atEnd({ testbed, endAt }: Target, undo: () => unknown): void {
  void testbed.sleep(endAt - testbed.now).then(undo)
}

async function repeat({ testbed, endAt }: Target, periodMs: number, action: () => void): Promise<void> {
  while (testbed.now < endAt) {
    action()
    await testbed.sleep(periodMs)
  }
}

/** Each node has its own period, so that the stalls of several nodes overlap in varying ways. */
function blockEventLoop(target: Target): Promise<void> {
  const { testbed, node } = target
  return repeat(target, 2_000 + 170 * testbed.cluster.nodes.indexOf(node), () => node.stall(blockedMs))
}

function doubleClockRate(target: Target): void {
  const setRate = (rate: number): void => target.node.processRun?.setClock(target.testbed.now, rate, 0)
  setRate(2)
  atEnd(target, () => setRate(1))
}

function slowSyncs(ms: number): Impairment {
  return { commitMs: ms, begin: target => changeDisk(target, { syncMsMin: 0.8 * ms, syncMsMax: 1.2 * ms }) }
}

function changeDisk(target: Target, changes: Partial<SimNode['disk']['settings']>): void {
  const { settings } = target.node.disk
  const former = Object.entries(settings).filter(([name]) => name in changes)
  Object.assign(settings, changes)
  atEnd(target, () => Object.assign(settings, Object.fromEntries(former)))
}

function peerHosts({ testbed, node }: Target): string[] {
  return testbed.cluster.nodes.filter(other => other !== node).map(({ host }) => host)
}

function cut(target: Target, direction: 'incoming' | 'outgoing'): void {
  const { links } = target.testbed.cluster
  const [own, peers] = [[target.node.host], peerHosts(target)]
  atEnd(target, direction === 'incoming' ? links.cut(peers, own) : links.cut(own, peers))
}

function isolate(target: Target, ms: number): void {
  for (const direction of ['incoming', 'outgoing'] as const)
    cut({ ...target, endAt: target.testbed.now + ms }, direction)
}

function delayPeerMessages(target: Target, extraMs: (link: string, bytes: number) => number): void {
  const { testbed, node, endAt } = target
  const { memoryNetwork } = testbed.cluster
  const { delayMs } = memoryNetwork
  const links = new Set(peerHosts(target).flatMap(peer => [`${node.host} ${peer}`, `${peer} ${node.host}`]))
  memoryNetwork.delayMs = (from, to, bytes) => {
    const link = `${from} ${to}`
    return delayMs(from, to, bytes) + (testbed.now < endAt && links.has(link) ? extraMs(link, bytes) : 0)
  }
}

function limitBandwidth(target: Target): void {
  const bytesPerMs = 8
  const freeAt = new Map<string, number>()
  delayPeerMessages(target, (link, bytes) => {
    const { now } = target.testbed
    const sentAt = Math.max(now, freeAt.get(link) ?? 0) + bytes / bytesPerMs
    freeAt.set(link, sentAt)
    return sentAt - now
  })
}

/** A tenth of the packets is lost. TCP sends each one again, and doubles its timeout each time. */
function losePackets(target: Target): void {
  delayPeerMessages(target, () => {
    let ms = 0
    while (ms < 3_000 && target.testbed.random.chance(0.1)) ms = 2 * ms + 200
    return ms
  })
}
