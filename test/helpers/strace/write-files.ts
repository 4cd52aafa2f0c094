// A program that writes files as nodes do, but then exits, so that all must be durable. Its arguments are the directory
// of an older release's state, and a directory for the other files.
import { join } from 'node:path'
import { DirectoryStore } from '../../../lib/backup/stores/directory-store.ts'
import { realEnv } from '../../../lib/base/process/real-env.ts'
import { toPromise } from '../../../lib/base/process/to-promise.ts'
import { makePeerSecret } from '../../../lib/options/peer-secret.ts'
import { Ballast } from '../../../lib/server/maintenance/ballast.ts'
import { AtomicStateFile } from '../../../lib/storage/files/atomic-state-file.ts'
import { convertState, removeOldState } from '../../../lib/storage/files/compat/convert-state.ts'

const [state, directory] = process.argv.slice(2) as [string, string]
const file = join(directory, 'machine')
makePeerSecret(join(directory, 'peer-secret'))
await new Ballast(realEnv(), directory, 1_000).fill()
await convertState(state, { report: () => {} })
await removeOldState(state)
for (const value of [1, 2]) await toPromise(done => new AtomicStateFile(file).save([Uint8Array.of(value)], done))
const store = new DirectoryStore(directory, directory, realEnv())
await store.create('created/nested/object', Uint8Array.of(1))
for (const value of [1, 2]) await store.put('replaced/object', Uint8Array.of(value))
