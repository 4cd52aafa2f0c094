// Checks in a trace that nodes have sent each vote, acknowledgement and answer only when its data was durable.
import { join } from 'node:path'
import { clientFrameKind, clientSubprotocol, framesOf, readWriteReply } from '../../../lib/protocol/client.ts'
import { readPeerFrame } from '../../../lib/protocol/peer.ts'
import type { Envelope } from '../../../lib/raft/message.ts'
import type { HardState, LogStart } from '../../../lib/raft/types.ts'
import { readBase, stateDirectoryName } from '../../../lib/storage/log/base-record.ts'
import { baseKey, readBlockKey } from '../../../lib/storage/log/block-index.ts'
import { readMetadata } from '../../../lib/storage/log/metadata/format.ts'
import { manifestName } from '../../../lib/storage/lsm/manifest.ts'
import { type FileHistory, isWithin, writesByPath } from './file-history.ts'
import { messagesIn } from './streams.ts'
import type { SystemCall } from './system-calls.ts'

/** Entries of one term. The term is null for those that a state contains, which are committed. */
interface Entries {
  readonly first: number
  readonly last: number
  readonly term: number | null
}

type Durable<T> = T & { readonly since: number }

/**
 * What one node has made durable, and since which line of the trace. Nothing is taken out again, because a message may
 * wait in the buffer of its socket while a later leader truncates the log.
 */
class DurableData {
  readonly #hardStates: Durable<HardState>[] = []
  readonly #entries: Durable<Entries>[] = []
  readonly #files: FileHistory
  readonly #directory: string

  constructor(files: FileHistory, directory: string) {
    this.#files = files
    this.#directory = directory
    this.#readSlots(join(directory, 'memory'))
    this.#readLog(join(directory, 'log'))
  }

  /** Returns when `path` and all its parents first had durable names. */
  #reachableAt(path: string): number {
    const creations = new Map<string, number>()
    for (const call of this.#files.calls) {
      const name = call.kind === 'mkdir' || call.flags.includes('O_CREAT') ? call.path : call.target
      if (name !== '' && isWithin(path, name) && !creations.has(name)) creations.set(name, this.#files.durableAt(call))
    }
    return Math.max(0, ...creations.values())
  }

  #readSlots(path: string): void {
    const reachable = this.#reachableAt(path)
    for (const call of this.#files.calls.filter(each => each.kind === 'write' && each.path === path)) {
      const slot = readMetadata(call.bytes)
      const since = Math.max(reachable, this.#files.durableAt(call))
      if (slot !== null && slot !== 'newer') this.#hardStates.push({ ...slot.metadata.hardState, since })
    }
  }

  #readLog(path: string): void {
    const reachable = this.#reachableAt(path)
    for (const { rows, write } of this.#files.batches.filter(batch => isWithin(batch.write.path, path))) {
      const since = Math.max(reachable, this.#files.durableAt(write))
      for (const { key, value } of rows) {
        const block = value && readBlockKey(key)
        if (block !== null) this.#entries.push({ ...block, last: block.first + block.count - 1, since })
        const record = value !== null && key.equals(baseKey()) ? readBase(value) : null
        if (record !== null && 'base' in record) this.#addState(record.base, since)
      }
    }
  }

  #addState({ index, state }: LogStart, since: number): void {
    const manifest = join(this.#directory, stateDirectoryName(state), manifestName)
    this.#entries.push({ first: 1, last: index, term: null, since: Math.max(since, this.#reachableAt(manifest)) })
  }

  hasVote(term: number, vote: string, at: number): boolean {
    return this.#hardStates.some(each => each.since < at && each.term === term && each.vote === vote)
  }

  /** Returns the terms in which the entry at `index` has been durable before `at`. */
  termsOf(index: number, at: number): (number | null)[] {
    return this.#entries
      .filter(each => each.since < at && each.first <= index && index <= each.last)
      .map(each => each.term)
  }

  /** Without a term, any entry at `index` counts. */
  hasEntry(index: number, term: number | null, at: number): boolean {
    return this.termsOf(index, at).some(found => term === null || found === null || found === term)
  }
}

export interface CheckedMessage {
  readonly kind: 'campaign' | 'vote' | 'acknowledgement' | 'answer'
  readonly subject: string
  /** Whether the data was durable when the message was sent. */
  readonly isDurable: boolean
}

/** @param voters - The data directory of each voter, by its id. */
export function checkMessages(
  calls: readonly SystemCall[],
  files: FileHistory,
  voters: ReadonlyMap<string, string>
): CheckedMessage[] {
  const nodes = new Map([...voters].map(([id, directory]) => [id, new DurableData(files, directory)]))
  /** The term of each entry that a leader has sent, by the term of that leader and the index. */
  const sentTerms = new Map<string, number>()

  const checkEnvelope = ({ from, to, term, message }: Envelope, at: number): CheckedMessage[] => {
    const node = nodes.get(from.slice(0, from.indexOf('.')))!
    const subject = `${from} in term ${term}`
    const checkIndex = (index: number): CheckedMessage[] => {
      const isDurable = node.hasEntry(index, sentTerms.get(`${term} ${index}`) ?? null, at)
      return index === 0 ? [] : [{ kind: 'acknowledgement', subject: `index ${index} of ${subject}`, isDurable }]
    }
    if (message.kind === 'append')
      for (const block of message.blocks) sentTerms.set(`${term} ${block.first + block.count - 1}`, block.term)
    if (message.kind === 'vote' && !message.pre)
      return [{ kind: 'campaign', subject, isDurable: node.hasVote(term, from, at) }]
    if (message.kind === 'vote-reply' && !message.pre && message.granted)
      return [{ kind: 'vote', subject, isDurable: node.hasVote(term, to, at) }]
    if (message.kind === 'append-reply') return checkIndex(message.match)
    return message.kind === 'snapshot-reply' ? checkIndex(message.installed) : []
  }

  const checkAnswer = (index: number, at: number): CheckedMessage => {
    const all = [...nodes.values()]
    const isDurable = all
      .flatMap(node => node.termsOf(index, at))
      .some(term => all.filter(node => node.hasEntry(index, term, at)).length > all.length / 2)
    return { kind: 'answer', subject: `index ${index}`, isDurable }
  }

  return writesByPath(calls, /^socket:/)
    .flatMap(writes => [...messagesIn(writes)])
    .toSorted((a, b) => a.write.began - b.write.began)
    .flatMap(({ subprotocol, bytes, write }) => {
      if (subprotocol.startsWith(clientSubprotocol)) {
        const answers = (framesOf(bytes) ?? []).filter(frame => frame[4] === clientFrameKind.applied)
        return answers.map(frame => checkAnswer(readWriteReply(frame).index, write.began))
      }
      const frame = readPeerFrame(bytes)
      return frame.kind === 'envelope' ? checkEnvelope(frame.envelope, write.began) : []
    })
}
