// The data directory of a removed member: a node refuses it with one line that says what to do.
import { t } from 'tap'
import { toPromise } from '../../../lib/base/process/to-promise.ts'
import { FileDataDirectory } from '../../../lib/node/run/file-data-directory.ts'
import { errorAtEnd, markRemoved } from '../../../lib/node/run/removed-member.ts'
import { CommittedEntriesLost } from '../../../lib/raft/log-state.ts'
import { OpenError } from '../../../lib/storage/log/errors.ts'

t.test('it is opened until the member is removed, and refused afterwards', async t => {
  const directory = t.testdir({})
  const prepare = () => toPromise(done => new FileDataDirectory(directory).prepare(done))
  await prepare()
  markRemoved(directory)
  await t.rejects(prepare(), { name: 'UsageError', message: /was removed from its cluster: delete .*--join/ })
})

t.test('a node with entries that its cluster has lost keeps them, and is not started again', async t => {
  const directory = t.testdir({})
  const fault = new Error('another fault')
  t.equal(errorAtEnd(directory, fault), fault)
  for (const loss of [new CommittedEntriesLost('truncated'), new OpenError('diverged', 'does not continue')]) {
    const error = errorAtEnd(directory, loss)
    t.match(error, { code: 'CORRUPT', message: `Keep ${directory}` })
    t.match(error.message, 'stretto recover')
    const start = toPromise(done => new FileDataDirectory(directory).prepare(done))
    await t.rejects(start, { name: 'UsageError', message: error.message })
  }
})
