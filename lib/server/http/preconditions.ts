// `If-Match` and `If-None-Match` of RFC 9110, as conditions on the revision of a key.
//
// The entity tag of a key is its `modRevision` in quotes. An absent key has the revision 0 and no tag, so `"0"` never
// matches. The store checks the condition of a write atomically with that write.
//
// Unlike in the RFC, `If-Match` accepts a weak tag too. A proxy that compresses a response marks its tag as weak, or
// appends the encoding, as in `"7-gzip"`. The revision in it still names exactly one value.
import type { IncomingHttpHeaders } from 'node:http'
import { refuseInput } from '../../base/errors/errors.ts'

/** Either the listed revisions, or all others. */
export interface RevisionSet {
  readonly kind: 'only' | 'except'
  readonly revisions: readonly number[]
}

/** The revisions at which each header holds. A missing header holds at all of them. */
export interface Preconditions {
  readonly ifMatch: RevisionSet
  readonly ifNoneMatch: RevisionSet
}

const absent = 0
const everyRevision: RevisionSet = { kind: 'except', revisions: [] }
/** One element of a list, which may be empty. A tag may contain commas. */
const listedTag = /[ \t]*(?:(?:W\/)?"([^"]*)"[ \t]*)?(?:,|$)/gy

export function entityTagOf(revision: number): string {
  return `"${revision}"`
}

/** @throws StrettoError BAD_REQUEST */
export function readPreconditions(headers: IncomingHttpHeaders): Preconditions {
  const { 'if-match': match, 'if-none-match': noneMatch } = headers
  return {
    ifMatch: match === undefined ? everyRevision : matchedBy('If-Match', match),
    ifNoneMatch: noneMatch === undefined ? everyRevision : complement(matchedBy('If-None-Match', noneMatch))
  }
}

function matchedBy(header: 'If-Match' | 'If-None-Match', text: string): RevisionSet {
  if (text === '*') return { kind: 'except', revisions: [absent] }
  if (text.replaceAll(listedTag, '') !== '')
    refuseInput(`invalid ${header}: use * or the ETag of the key with its quotes, such as "7"`)
  const tags = [...text.matchAll(listedTag)]
  const revisions = tags.flatMap(([, tag = '']) => (/^[1-9]\d*(-[a-z]+)*$/.test(tag) ? [Number.parseInt(tag, 10)] : []))
  return { kind: 'only', revisions: revisions.filter(Number.isSafeInteger) }
}

export function contains({ kind, revisions }: RevisionSet, revision: number): boolean {
  return revisions.includes(revision) === (kind === 'only')
}

function complement({ kind, revisions }: RevisionSet): RevisionSet {
  return { kind: kind === 'only' ? 'except' : 'only', revisions }
}

export function intersection(one: RevisionSet, other: RevisionSet): RevisionSet {
  if (one.kind === 'only') return { kind: 'only', revisions: one.revisions.filter(each => contains(other, each)) }
  if (other.kind === 'only') return intersection(other, one)
  return { kind: 'except', revisions: [...one.revisions, ...other.revisions] }
}
