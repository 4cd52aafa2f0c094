// Runs what the user asks for with a button or a form, and shows each outcome at the lower edge of the window.
import { type ComponentChildren, createContext } from 'preact'
import { useContext, useEffect, useMemo, useState } from 'preact/hooks'
import { errorText } from '../../base/errors/usage-error.ts'
import { Button } from './components.tsx'
import { firstLines, visibleText } from './format.ts'
import { reloadViews } from './polling.ts'

/** Does the work after the user has confirmed `question`. `name` is an imperative, such as `Delete the job 7`. */
export type Act = (name: string, work: () => Promise<unknown>, question?: string) => void

/** Work that fails with this error was cancelled by the user, and has no outcome. */
export const cancellation = new Error('the action was cancelled')
/** A question and the first 20 things that it names. */
const linesMax = 21

/** Cancels the action unless the user agrees. */
export function ask(question: string): void {
  if (!confirm(visibleText(firstLines(question.split('\n'), linesMax)))) throw cancellation
}

/** Ends each action whose subject is no longer what the user has seen. */
export function refuseChanged(subject = 'it', remedy = 'Check it, and try again.'): never {
  throw new Error(`Nothing was done, because ${subject} has changed. ${remedy}`)
}

/** For work that no revision can guard: the question names what is there now, and must still apply after the answer. */
export async function askAboutCurrent(readQuestion: () => Promise<string>, remedy?: string): Promise<void> {
  const question = await readQuestion()
  ask(question)
  if ((await readQuestion()) !== question) refuseChanged('it', remedy)
}

interface Outcome {
  readonly level: 'quiet' | 'good' | 'bad'
  readonly text: string
}

const successShownMs = 4_000

const ChangeOutcomes = createContext<(change: (shown: readonly Outcome[]) => readonly Outcome[]) => void>(() => {})

/** The outcomes outlast the view, row or dialog in which their actions began. */
export function WithOutcomes({ children }: { readonly children: ComponentChildren }) {
  const [outcomes, change] = useState<readonly Outcome[]>([])
  return (
    <ChangeOutcomes.Provider value={change}>
      {children}
      <footer aria-live="polite">
        {outcomes.map((outcome, at) => (
          <p key={at} class={`card ${outcome.level}`}>
            <span>{outcome.text}</span>
            {outcome.level === 'bad' && <Button text="Dismiss" click={() => change(outcomes.toSpliced(at, 1))} />}
          </p>
        ))}
      </footer>
    </ChangeOutcomes.Provider>
  )
}

/** `ended` is also called after a failure, which may have changed something too. `left` aborts with the component. */
export function useAction(ended?: () => void): { act: Act; isBusy: boolean; left: AbortSignal } {
  const change = useContext(ChangeOutcomes)
  const replace = (old: Outcome, ...next: Outcome[]): void =>
    change(shown => shown.flatMap(each => (each === old ? next : each)))
  const leaving = useMemo(() => new AbortController(), [])
  useEffect(() => () => leaving.abort(cancellation), [])
  const [isBusy, setBusy] = useState(false)
  const run = async (name: string, work: () => Promise<unknown>, question?: string): Promise<void> => {
    const running: Outcome = { level: 'quiet', text: `${name} …` }
    const done: Outcome = { level: 'good', text: `${name}: done.` }
    change(shown => [...shown.filter(({ level }) => level === 'quiet'), running])
    setBusy(true)
    try {
      if (question !== undefined) ask(question)
      await work()
      replace(running, done)
      setTimeout(() => replace(done), successShownMs)
    } catch (error) {
      if (error === cancellation) replace(running)
      else replace(running, { level: 'bad', text: `${name}: ${errorText(error)}` })
    }
    setBusy(false)
    reloadViews()
    ended?.()
  }
  return { act: (...terms) => void run(...terms), isBusy, left: leaving.signal }
}

/** Returns the `onSubmit` of a form, which passes on the texts of its fields. */
export function submitting<Name extends string>(use: (fields: Readonly<Record<Name, string>>) => void) {
  return (event: SubmitEvent): void => {
    event.preventDefault()
    use(Object.fromEntries(new FormData(event.currentTarget as HTMLFormElement)) as Record<Name, string>)
  }
}
