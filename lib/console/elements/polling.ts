// Hooks that load data and refresh them while the page is visible.
import { useEffect, useState } from 'preact/hooks'
import { errorText } from '../../base/errors/usage-error.ts'

export interface Loaded<T> {
  /** The latest result, also after a later failure. */
  readonly data: T | null
  readonly error: string | null
}

const retryMs = 1_000

/**
 * Calls `load` now, then every `everyMs` unless that is null, and immediately when an input changes. A load that has
 * failed is always repeated soon. One that follows a watch, or takes long, passes its interim results to `show`.
 */
export function usePolling<T>(
  load: (signal: AbortSignal, show: (data: T) => void) => Promise<T | void>,
  everyMs: number | null,
  inputs: readonly unknown[]
): Loaded<T> {
  const [loaded, setLoaded] = useState<Loaded<T>>({ data: null, error: null })
  useEffect(() => {
    const control = new AbortController()
    let timer = 0
    const show = (data: T): void => {
      if (!control.signal.aborted) setLoaded({ data, error: null })
    }
    const runAfter = (ms: number | null): void => {
      if (!control.signal.aborted && ms !== null) timer = window.setTimeout(() => void run(), ms)
    }
    const run = async (): Promise<void> => {
      if (document.hidden) return runAfter(250)
      try {
        const data = await load(control.signal, show)
        if (data !== undefined) show(data)
        runAfter(everyMs)
      } catch (error) {
        if (!control.signal.aborted) setLoaded(({ data }) => ({ data, error: errorText(error) }))
        runAfter(retryMs)
      }
    }
    void run()
    return () => {
      control.abort()
      window.clearTimeout(timer)
    }
  }, inputs)
  return loaded
}
