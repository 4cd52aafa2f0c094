// Ports for the option `--base-port`.
import { isPortFree } from '../../../bin/support/cluster/local-cluster.ts'

/** The first of `count` free ports in a row, below those that the system gives to others. */
export async function freeBasePort(count = 3): Promise<number> {
  for (;;) {
    const first = 20_000 + Math.floor(Math.random() * 10_000)
    const areFree = await Promise.all(Array.from({ length: count }, (_, at) => isPortFree(first + at)))
    if (!areFree.includes(false)) return first
  }
}
