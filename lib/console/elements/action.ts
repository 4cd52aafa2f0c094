// Runs what the user asks for with a button or a form.
import { createContext } from 'preact'
import { useContext, useEffect, useMemo, useState } from 'preact/hooks'
import { errorText } from '../../base/errors/usage-error.ts'

/** Does the work after the user has confirmed `question`, and shows its error. */
export type Act = (work: () => Promise<unknown>, question?: string) => void

/** Shows the error of an action whose view, row or dialog has gone meanwhile. */
export const LateFault = createContext<(text: string) => void>(() => {})

/** `ended` is also called after a failure, which may have changed something too. `left` aborts with the component. */
export function useAction(ended?: () => void): { act: Act; fault: string | null; isBusy: boolean; left: AbortSignal } {
  const showLate = useContext(LateFault)
  const leaving = useMemo(() => new AbortController(), [])
  useEffect(() => () => leaving.abort(), [])
  const failed = (error: unknown): string => {
    if (leaving.signal.aborted && error !== leaving.signal.reason) showLate(errorText(error))
    return errorText(error)
  }
  const [state, setState] = useState({ fault: null as string | null, isBusy: false })
  const act: Act = (work, question) => {
    if (question !== undefined && !confirm(question)) return
    setState({ fault: null, isBusy: true })
    const outcome = work().then(() => null, failed)
    void outcome.then(fault => setState({ fault, isBusy: false })).then(ended)
  }
  return { act, left: leaving.signal, ...state }
}

/** Returns the `onSubmit` of a form, which passes on the texts of its fields. */
export function submitting<Name extends string>(use: (fields: Readonly<Record<Name, string>>) => void) {
  return (event: SubmitEvent): void => {
    event.preventDefault()
    use(Object.fromEntries(new FormData(event.currentTarget as HTMLFormElement)) as Record<Name, string>)
  }
}
