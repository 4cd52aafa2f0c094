// Hooks that load data and refresh them while the page is visible.
import { useEffect, useState } from 'preact/hooks'
import { errorText } from '../../base/errors/usage-error.ts'

interface Loaded<T> {
  /** The latest result, also after a later failure. */
  readonly data: T | null
  readonly error: string | null
}

/** Calls `load` now, then every `everyMs` unless that is null, and immediately when an input changes. */
export function usePolling<T>(
  load: (signal: AbortSignal) => Promise<T>,
  everyMs: number | null,
  inputs: readonly unknown[]
): Loaded<T> {
  const [loaded, setLoaded] = useState<Loaded<T>>({ data: null, error: null })
  useEffect(() => {
    const control = new AbortController()
    let timer = 0
    const run = async (): Promise<void> => {
      if (document.hidden) return void (timer = window.setTimeout(() => void run(), 250))
      try {
        const data = await load(control.signal)
        if (!control.signal.aborted) setLoaded({ data, error: null })
      } catch (error) {
        if (!control.signal.aborted) setLoaded(({ data }) => ({ data, error: errorText(error) }))
      }
      if (!control.signal.aborted && everyMs !== null) timer = window.setTimeout(() => void run(), everyMs)
    }
    void run()
    return () => {
      control.abort()
      window.clearTimeout(timer)
    }
  }, inputs)
  return loaded
}
