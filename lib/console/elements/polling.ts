// Hooks that load data and refresh them while the page is visible.
import { useEffect, useRef, useState } from 'preact/hooks'
import { hasCode } from '../../base/errors/errors.ts'
import { errorText } from '../../base/errors/usage-error.ts'

export interface Loaded<T> {
  /** The latest result, also after a later failure. */
  readonly data: T | null
  readonly error: string | null
}

const retryMs = 1_000
const reloads = new EventTarget()
let pausedUntil = 0

/** Repeats each periodic load now. */
export function reloadViews(): void {
  reloads.dispatchEvent(new Event('reload'))
}

/** A denial shows that the user's roles have changed. The reload repeats the denied load too, so it needs a pause. */
export function reloadAfterDenial(error: unknown): void {
  if (!hasCode(error, 'PERMISSION_DENIED') || performance.now() < pausedUntil) return
  pausedUntil = performance.now() + 3 * retryMs
  reloadViews()
}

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
  const [round, setRound] = useState(0)
  useEffect(() => {
    const control = new AbortController()
    if (everyMs !== null) reloads.addEventListener('reload', () => setRound(round + 1), { signal: control.signal })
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
        reloadAfterDenial(error)
      }
    }
    void run()
    return () => {
      control.abort()
      window.clearTimeout(timer)
    }
  }, [...inputs, round])
  return loaded
}

/** A list can have hundreds of rows, so a row loads its own data only while it is in the window. */
export function useRowPolling<T>(load: (signal: AbortSignal) => Promise<T | void>, inputs: readonly unknown[]) {
  const row = useRef<HTMLLIElement>(null)
  const [isSeen, setSeen] = useState(false)
  useEffect(() => {
    const observer = new IntersectionObserver(changes => setSeen(changes.at(-1)!.isIntersecting))
    observer.observe(row.current!)
    return () => observer.disconnect()
  }, [])
  return { row, ...usePolling(async signal => (isSeen ? load(signal) : undefined), 2_000, [isSeen, ...inputs]) }
}
