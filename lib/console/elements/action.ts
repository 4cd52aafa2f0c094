// Runs what the user asks for with a button or a form.
import { useState } from 'preact/hooks'
import { errorText } from '../../base/errors/usage-error.ts'

/** Does the work after the user has confirmed `question`, and shows its error. */
export type Act = (work: () => Promise<unknown>, question?: string) => void

/** `ended` is also called after a failure, which may have changed something too. */
export function useAction(ended?: () => void): { act: Act; fault: string | null; isBusy: boolean } {
  const [state, setState] = useState({ fault: null as string | null, isBusy: false })
  const act: Act = (work, question) => {
    if (question !== undefined && !confirm(question)) return
    setState({ fault: null, isBusy: true })
    const outcome = work().then(() => null, errorText)
    void outcome.then(fault => setState({ fault, isBusy: false })).then(ended)
  }
  return { act, ...state }
}

/** Returns the `onSubmit` of a form, which passes on the texts of its fields. */
export function submitting<Name extends string>(use: (fields: Readonly<Record<Name, string>>) => void) {
  return (event: SubmitEvent): void => {
    event.preventDefault()
    use(Object.fromEntries(new FormData(event.currentTarget as HTMLFormElement)) as Record<Name, string>)
  }
}
