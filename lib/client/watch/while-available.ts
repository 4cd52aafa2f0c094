// Makes a watch that reads a stretch of the history fail like any other read when the cluster is lost.
//
// A watch waits for the cluster without a limit. Its silence proves nothing, because a node may search a long history
// for the next change. So during a silence, an ordinary read tests whether the cluster still answers.
import type { Cancel, Env } from '../../base/env.ts'

const silenceMs = 1_000

/** Yields the batches of the watch, and ends it afterwards. @throws what `probe` throws while a batch is awaited */
export async function* whileAvailable<T>(
  env: Env,
  watch: AsyncIterator<T>,
  probe: () => Promise<unknown>
): AsyncGenerator<T, void, undefined> {
  try {
    for (;;) {
      const next = await unlessProbeFails(env, watch.next(), probe)
      if (next.done === true) return
      yield next.value
    }
  } finally {
    await watch.return?.()
  }
}

function unlessProbeFails<T>(env: Env, awaited: Promise<T>, probe: () => Promise<unknown>): Promise<T> {
  let cancel: Cancel
  let hasEnded = false
  return new Promise<T>((resolve, reject) => {
    const probeLater = (): void => {
      if (!hasEnded) cancel = env.after(silenceMs, () => void probe().then(probeLater, reject))
    }
    probeLater()
    awaited.then(resolve, reject)
  }).finally(() => {
    hasEnded = true
    cancel()
  })
}
