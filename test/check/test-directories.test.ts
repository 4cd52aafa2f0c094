// The directory of a test stays until its teardowns have ended: nodes that they stop still write to it.
import { existsSync } from 'node:fs'
import { setImmediate as turn } from 'node:timers/promises'
import { t } from 'tap'

t.test('a directory that a test has asked for before its teardown', async t => {
  let isThere = false
  await t.test('is removed after it', async t => {
    const directory = t.testdir({})
    t.teardown(async () => {
      await turn()
      isThere = existsSync(directory)
    })
    t.ok(existsSync(directory))
  })
  t.ok(isThere)
})
