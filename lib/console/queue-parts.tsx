// The groups and the schedules of one job queue. Reading them takes time in proportion to the number of jobs, so they
// are refreshed seldom, and after each change that the user makes.
import { formatDuration, parseDuration } from '../base/text/duration-text.ts'
import type { Store } from '../client/client.ts'
import type { GroupStats, JobGroupLimits, JobQueue, JobState } from '../queue/queue.ts'
import { jobStates } from '../queue/store/job-listing.ts'
import { listForChanges } from '../queue/store/listed-jobs.ts'
import { type Act, cancellation } from './elements/action.tsx'
import { Button, LoadNotice, Table } from './elements/components.tsx'
import { formatNumber } from './elements/format.ts'
import { usePolling } from './elements/polling.ts'

interface PartProps {
  readonly queue: JobQueue<Uint8Array>
  /** Null if the user may only read the queue. */
  readonly act: Act | null
}

const refreshMs = 30_000
const groupsMax = 50

interface GroupsProps extends PartProps {
  readonly showJobs: (group: string, state: JobState) => void
  readonly empty: (group: string) => void
}

export function QueueGroups({ queue, act, showJobs, empty }: GroupsProps) {
  const { data, error } = usePolling(() => queue.groups(), refreshMs, [])
  // A group that is paused or limited stays visible, so that this can be undone.
  const shown = data?.filter((group, at) => at < groupsMax || group.paused || limitsText(group) !== '') ?? []
  const changeLimits = async (name: string): Promise<void> => {
    const hint = 'A concurrency, a rate, or both, such as "4 50/1s". Nothing: each job has its own.'
    const text = prompt(hint, limitsText(await queue.group(name).stats()))
    if (text === null) throw cancellation
    await queue.group(name).setLimits(parseLimits(text))
  }
  return (
    <>
      <LoadNotice data={data} error={error} />
      <Table columns={['Group', 'Waiting', 'Delayed', 'Active', 'Dead', 'Limits', '']}>
        {shown.map(group => {
          const { name, paused } = group
          const verb = paused ? 'Resume' : 'Pause'
          return (
            <tr key={name}>
              <td>
                {name} {paused && <span class="badge">paused</span>}
              </td>
              {jobStates.map(state => (
                <td key={state}>
                  <Button text={formatNumber(group[state])} click={() => showJobs(name, state)} />
                </td>
              ))}
              <td>{limitsText(group)}</td>
              {act && (
                <td>
                  <Button
                    text={`${verb} group`}
                    click={() =>
                      act(`${verb} the group ${name}`, () => queue.group(name)[paused ? 'resume' : 'pause']())
                    }
                  />
                  <Button text="Set limits" click={() => act(`Set the limits of ${name}`, () => changeLimits(name))} />
                  {group.waiting + group.delayed > 0 && <Button text="Empty" click={() => empty(name)} />}
                </td>
              )}
            </tr>
          )
        })}
      </Table>
      {data?.length === 0 && <p class="quiet">No group has jobs.</p>}
      {data !== null && data.length > shown.length && (
        <p class="quiet">{`${formatNumber(data.length - shown.length)} more groups have shorter backlogs.`}</p>
      )}
    </>
  )
}

export function QueueSchedules({ queue, keys, act }: PartProps & { readonly keys: Store<Uint8Array> }) {
  const load = () => listForChanges(keys, async () => ({ jobs: await queue.schedules() }))
  const { data, error } = usePolling(load, refreshMs, [])
  return (
    <>
      <LoadNotice data={data} error={error} />
      <Table columns={['Schedule', 'Runs', 'Next run', '']}>
        {data?.jobs.map(({ id, every, cron, timeZone, state, time, change }) => (
          <tr key={id}>
            <td>{id}</td>
            <td>{every === undefined ? `${cron} (${timeZone})` : `every ${formatDuration(every)}`}</td>
            <td>{state === 'delayed' ? new Date(time).toLocaleString() : state}</td>
            {act && (
              <td>
                {state === 'delayed' && (
                  <Button
                    text="Run now"
                    click={() => act(`Run ${id} now`, () => change(staged => staged.runNow(id)))}
                  />
                )}
                <Button
                  text="Remove"
                  click={() =>
                    act(`Remove ${id}`, () => change(staged => staged.unschedule(id)), `Remove the schedule ${id}?`)
                  }
                />
              </td>
            )}
          </tr>
        ))}
      </Table>
      {data?.jobs.length === 0 && <p class="quiet">This queue has no schedule.</p>}
    </>
  )
}

function limitsText({ limits: { concurrency, rate } }: GroupStats): string {
  return [concurrency, rate && `${rate.max}/${formatDuration(rate.per)}`].filter(Boolean).join(' ')
}

function parseLimits(text: string): JobGroupLimits {
  const match = /^\s*(\d+(?![\d/]))?\s*(?:(\d+)\/(.+?))?\s*$/.exec(text)
  if (match === null) throw new Error('Write a concurrency such as 4, a rate such as 50/1s, or both.')
  const [, concurrency, max, per] = match
  return {
    concurrency: concurrency === undefined ? undefined : Number(concurrency),
    rate: per === undefined ? undefined : { max: Number(max), per: parseDuration(per) }
  }
}
