// The messages with which a leader sends a snapshot to a follower, compared with `snapshots/*.txt`. UPDATE=1 writes the
// files.

import { readFileSync, writeFileSync } from 'node:fs'
import { t } from 'tap'
import { readU64 } from '../../../lib/base/bytes.ts'
import { type PeerFrame, readPeerFrame } from '../../../lib/protocol/peer.ts'
import { describeEnvelope } from '../../../lib/raft/describe.ts'
import { formatLogId } from '../../../lib/raft/types.ts'
import type { SimNode } from '../../../lib/sim/node/sim-node.ts'
import { Scenario } from '../../helpers/sim/scenario.ts'

/** A leader, and a follower that was stopped for so long that it needs a snapshot. */
class Transfer {
  readonly lines: string[] = []
  readonly scene = new Scenario({ seed: 61, nodes: 3, delayMsMin: 1, delayMsMax: 1, syncMsMin: 0.2, syncMsMax: 0.2 })
  leader!: SimNode
  absent!: SimNode
  #isHeard = false

  async begin(): Promise<void> {
    const { scene } = this
    this.#overhear()
    for (const node of scene.cluster.nodes) {
      node.crash('killed')
      node.start()
    }
    this.leader = await scene.elect()
    this.absent = await scene.leaveBehind(this.leader, 60, 1_048_576)
    scene.onSent = envelope => {
      const { kind } = envelope.message
      if (kind === 'snapshot' || kind === 'snapshot-reply') this.say(describeEnvelope(envelope))
    }
    this.#isHeard = true
    this.say('# the follower is started again')
    this.absent.start()
  }

  say(line: string): void {
    if (!this.#isHeard) return
    this.lines.push(line.replaceAll(this.leader.id, 'leader').replaceAll(this.absent.id, 'follower'))
  }

  async end(): Promise<void> {
    const { scene, absent } = this
    await scene.until('IL3', 'the snapshot is taken up', () => absent.snapshots === 1)
    this.say('# the state is in its place')
    await scene.awaitConvergence()
    await scene.pass(200)
  }

  /** Reports each piece of the snapshot when it is sent, and its answer when it arrives. */
  #overhear(): void {
    const { memoryNetwork, nodes } = this.scene.cluster
    const checks = memoryNetwork.observer!
    const ids = nodes.map(({ id }) => id)
    const pieces = new Set<string>()
    const hear = (from: string, to: string, bytes: Uint8Array, tell: (frame: PeerFrame) => string | null): void => {
      const text = this.#isHeard && ids.includes(from) && ids.includes(to) ? tell(readPeerFrame(bytes)) : null
      if (text !== null) this.say(`${from} -> ${to} ${text}`)
    }
    memoryNetwork.observer = {
      sent: (from, to, bytes) => {
        checks.sent(from, to, bytes)
        hear(from, to, bytes, frame => {
          if (frame.kind !== 'chunk') return null
          const { number, last, offset, bytes: piece } = frame.chunk
          pieces.add(`${to} ${from} ${number}`)
          return `piece of ${formatLogId(last)} at ${offset}: ${piece.length} B`
        })
      },
      arrived: (from, to, bytes) => {
        checks.arrived(from, to, bytes)
        hear(from, to, bytes, frame => {
          if (frame.kind !== 'answer' || !pieces.has(`${from} ${to} ${frame.number}`)) return null
          return frame.error === null ? `wants ${readU64(frame.bytes, 0)}` : Buffer.from(frame.bytes).toString()
        })
      },
      lost: (from, to, bytes) => checks.lost(from, to, bytes)
    }
  }
}

const conversations: Readonly<Record<string, (transfer: Transfer) => Promise<void>>> = {
  chunks: async () => {},
  resume: async ({ scene, leader, absent, ...transfer }) => {
    const answered = (): boolean => transfer.lines.filter(line => line.includes(' wants ')).length >= 1
    await scene.until('IX1', 'a piece has arrived', answered)
    transfer.lines.push('# the link between the two breaks')
    scene.cluster.memoryNetwork.reset(leader.host, absent.host)
  },
  receiver_restart: async ({ scene, absent, ...transfer }) => {
    const answered = (): boolean => transfer.lines.filter(line => line.includes(' wants ')).length >= 1
    await scene.until('IX1', 'a piece has arrived', answered)
    transfer.lines.push('# the follower is killed, and started again')
    absent.crash('killed')
    absent.start()
  }
}

for (const [name, conversation] of Object.entries(conversations)) {
  t.test(name.replaceAll('-', ' '), async t => {
    const transfer = new Transfer()
    await transfer.begin()
    await conversation(transfer)
    await transfer.end()
    const file = new URL(`snapshots/${name}.txt`, import.meta.url)
    const told = `${transfer.lines.join('\n')}\n`
    if (process.env['UPDATE'] === '1') writeFileSync(file, told)
    else t.equal(told, readFileSync(file, 'utf8'))
  })
}
