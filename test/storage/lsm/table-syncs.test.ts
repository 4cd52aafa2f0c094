// A large table is synced in parts, because one long sync would delay those of the log.
import { t } from 'tap'
import { createHarness, withOperations } from './harness.ts'

const mebibyte = 1_048_576

t.test('a table never has much more than 4 MiB of unsynced bytes', async t => {
  const synced: number[] = []
  const harness = createHarness(directory =>
    withOperations(directory, {
      create: name => {
        const file = directory.create(name)
        let unsynced = 0
        const append = (bytes: Uint8Array): void => {
          unsynced += bytes.length
          file.append(bytes)
        }
        const sync = (): void => {
          synced.push(unsynced)
          unsynced = 0
          file.sync()
        }
        return { ...file, append, sync }
      }
    })
  )
  t.teardown(() => harness.end())
  await harness.write(Array.from({ length: 28 }, (_, at) => [`key${10 + at}`, 'a'.repeat(mebibyte / 4)]))
  const largest = Math.max(...synced)
  t.ok(largest >= 4 * mebibyte && largest < 6 * mebibyte, `${largest} bytes in one sync`)
})
