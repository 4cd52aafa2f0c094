// Encodes a membership: the body of a membership record, a part of the base record, and the input of the cluster id
// hash.

import { StrettoError } from '../base/errors/errors.ts'
import { type Member, type MemberKey, type Membership, memberKey } from '../raft/types.ts'
import { type MsgpackValue, pack, unpack } from './msgpack.ts'
import { isCount } from './msgpack-value.ts'

export const nodeIdPattern = /^[a-z0-9][a-z0-9-]{0,62}$/
export const incarnationPattern = /^[0-9a-f]{16}$/
const addressBytesMax = 300

/**
 * `[1, voters, outgoing | null, learners, [[id, incarnation, address, stays a learner, is retired], ...], wanted voters
 * | null, removed]`; member keys as text. The last two are absent at first: the cluster id is a hash of the rest. The
 * flags of a member are left out after the last one that is true.
 */
export function writeMembership({
  voters,
  outgoing,
  learners,
  members,
  wantedVoters,
  removed
}: Membership): Uint8Array {
  const packed = members.map(({ id, incarnation, address, staysLearner, isRetired }) => {
    const flags = [staysLearner === true, isRetired === true]
    return [id, incarnation, address, ...flags.slice(0, flags.lastIndexOf(true) + 1)]
  })
  const rest = wantedVoters === undefined && removed === undefined ? [] : [wantedVoters ?? null, removed ?? []]
  return pack([1, voters, outgoing, learners, packed, ...rest])
}

/** @throws StrettoError BAD_REQUEST where `bytes` are no membership whose keys and members agree */
export function readMembership(bytes: Uint8Array): Membership {
  const value = unpack(bytes)
  if (!Array.isArray(value) || value[0] !== 1) throw fault()
  const [, voters, outgoing, learners, members, wantedVoters = null, removed = []] = value as MsgpackValue[]
  if (!Array.isArray(members)) throw fault()
  const read = members.map(readMember)
  const known = new Set(read.map(member => member.key))
  if (known.size !== read.length) throw fault()
  return {
    voters: readKeys(voters, known),
    outgoing: outgoing === null ? null : readKeys(outgoing, known),
    learners: readKeys(learners, known),
    members: read,
    ...(isCount(wantedVoters) && { wantedVoters }),
    ...(Array.isArray(removed) && removed.length > 0 && { removed: removed.filter(key => typeof key === 'string') })
  }
}

function readMember(value: MsgpackValue): Member {
  if (!Array.isArray(value)) throw fault()
  const [id, incarnation, address, staysLearner, isRetired] = value as MsgpackValue[]
  if (typeof id !== 'string' || !nodeIdPattern.test(id)) throw fault()
  if (typeof incarnation !== 'string' || !incarnationPattern.test(incarnation)) throw fault()
  if (typeof address !== 'string' || address.length > addressBytesMax) throw fault()
  const member = { key: memberKey(id, incarnation), id, incarnation, address }
  return { ...member, ...(staysLearner === true && { staysLearner }), ...(isRetired === true && { isRetired }) }
}

function readKeys(value: MsgpackValue | undefined, known: ReadonlySet<MemberKey>): MemberKey[] {
  if (!Array.isArray(value)) throw fault()
  const keys = value as MsgpackValue[]
  for (const key of keys) if (typeof key !== 'string' || !known.has(key)) throw fault()
  if (new Set(keys).size !== keys.length) throw fault()
  return keys as MemberKey[]
}

function fault(): StrettoError {
  return new StrettoError('BAD_REQUEST', 'a malformed membership')
}
