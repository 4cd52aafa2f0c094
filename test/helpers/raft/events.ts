// Turns named events with weights into commands of fast-check. Each command adds its line to the story of the cluster.
import fc from 'fast-check'
import { describeEnvelope, describeMember } from '../../../lib/raft/describe.ts'
import type { Envelope } from '../../../lib/raft/message.ts'
import type { PartitionedCluster } from './partitioned-cluster.ts'
import { Member } from './raft-cluster.ts'

type Subject = Member | Envelope | number | readonly Subject[]

/** Lists what an event can act on at this moment, such as the members that are down. */
export type Choice<T> = (cluster: Readonly<PartitionedCluster>) => readonly T[]

export type Event = fc.Command<PartitionedCluster, PartitionedCluster>

/** The name of an event: a sentence with a choice in each gap. */
interface Sentence<Subjects> {
  readonly words: readonly string[]
  readonly choices: { readonly [At in keyof Subjects]: Choice<Subjects[At]> }
}

/** Tags a template as the name of an event, as in named`${leader} is cut off`. */
export function named<Subjects extends Subject[]>(
  words: TemplateStringsArray,
  ...choices: { [At in keyof Subjects]: Choice<Subjects[At]> }
): Sentence<Subjects> {
  return { words, choices }
}

/**
 * Defines an event. The cluster does not exist yet when fast-check draws it, so it draws a position for each choice.
 * When the event runs, the subjects at these positions fill the gaps of the sentence and are passed to `effect`. If a
 * choice is empty, the event is skipped.
 */
export function event<Subjects extends Subject[]>(
  weight: number,
  { words, choices }: Sentence<Subjects>,
  effect: NoInfer<(cluster: PartitionedCluster, ...subjects: Subjects) => unknown>
): fc.WeightedArbitrary<Event> {
  // A lower position is no simpler than a higher one, so shrinking only removes events.
  const positions = fc.noShrink(fc.tuple(...choices.map(() => fc.nat(9_999))))
  const arbitrary = positions.map(
    (drawn): Event => ({
      check: cluster => choices.every(choice => choice(cluster).length > 0),
      run(cluster) {
        const lists = choices.map(choice => choice(cluster))
        const subjects = lists.map((list, at) => list[drawn[at]! % list.length]) as Subjects
        cluster.story.addEvent(String.raw({ raw: words }, ...subjects.map(describeSubject)))
        effect(cluster, ...subjects)
      }
    })
  )
  return { weight, arbitrary }
}

/** Draws lists of up to `lengthMax` events, each event as often as its weight says. */
export function listOf(events: fc.WeightedArbitrary<Event>[], lengthMax: number): fc.Arbitrary<Iterable<Event>> {
  return fc.commands([fc.oneof(...events)], { maxCommands: lengthMax, size: 'max' })
}

/** Runs the events in order. The cluster is also fast-check's model, because it decides which events are possible. */
export function runEvents(cluster: PartitionedCluster, events: Iterable<Event>): void {
  fc.modelRun(() => ({ model: cluster, real: cluster }), events)
}

function describeSubject(subject: Subject): string {
  if (typeof subject === 'number') return String(subject)
  if (subject instanceof Member) return describeMember(subject.key)
  return 'message' in subject ? `"${describeEnvelope(subject)}"` : `{${subject.map(describeSubject).join(', ')}}`
}
