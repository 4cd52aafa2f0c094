// The timings of a request: how a client requests them, and the frame that returns them.
//
// The request is bit 15 of the u16 at 6 of a command, read or scan frame. In a record this field is the group, which
// the leader overwrites when it stamps the record. So the log never contains the flag, a follower forwards it with the
// record, and a node that does not support it ignores it.
//
//   90    explained  right before the answer, in the same message. flags: 1 = of a read · 8 u32 number
//                    12: msgpack, the milliseconds of each stage, in the order of `writeStages` or `readStages`.
//                    Stages at the end may be missing, and a later version may add some
import { readU16, readU32, writeU16, writeU32 } from '../base/bytes.ts'
import { clientFrameKind, malformed, startFrame, unpackedFrame } from './client.ts'
import { pack } from './msgpack.ts'

/** The stages of a write; docs/operate/slow-requests.md explains them. `forward` only if a follower forwarded it. */
export const writeStages = ['queue', 'append', 'sync', 'replicate', 'commit', 'apply', 'reply', 'forward'] as const
export const readStages = ['queue', 'confirm', 'apply', 'query', 'reply'] as const
export type Stage = (typeof writeStages)[number] | (typeof readStages)[number]

/** Fractional milliseconds. Their sum is the time from the arrival of the request to the end of the last stage. */
export interface StageTimings {
  readonly number: number
  readonly of: 'write' | 'read'
  /** In the order of `writeStages` or `readStages`. */
  readonly stagesMs: readonly number[]
}

const timingsFlagOffset = 6
const timingsFlag = 0x8000
const timingsHeaderBytes = 12

/** Sets the flag in a command, read or scan frame that requests an `explained` frame before the answer. */
export function requestTimings(frame: Uint8Array): void {
  writeU16(frame, timingsFlagOffset, readU16(frame, timingsFlagOffset) | timingsFlag)
}

export function wantsTimings(frame: Uint8Array): boolean {
  return frame.length >= timingsFlagOffset + 2 && (readU16(frame, timingsFlagOffset) & timingsFlag) !== 0
}

export function writeStageTimings({ number, of, stagesMs }: StageTimings): Uint8Array {
  const frame = startFrame(clientFrameKind.explained, timingsHeaderBytes, pack(stagesMs))
  frame[5] = of === 'read' ? 1 : 0
  writeU32(frame, 8, number)
  return frame
}

/** @throws StrettoError BAD_REQUEST */
export function readStageTimings(frame: Uint8Array): StageTimings {
  if (frame.length < timingsHeaderBytes) throw malformed('explained')
  const stagesMs = unpackedFrame(frame, timingsHeaderBytes).map(ms => {
    if (typeof ms !== 'number' || !(ms >= 0)) throw malformed('explained')
    return ms
  })
  return { number: readU32(frame, 8), of: frame[5] === 1 ? 'read' : 'write', stagesMs }
}
