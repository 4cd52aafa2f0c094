// The former names of options work like the current ones, from every source, and appear in no help.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { readEmbeddedOptions } from '../../lib/embedded/read-options.ts'
import { environmentNameOf } from '../../lib/options/environment.ts'
import { locateNode } from '../../lib/server/locate-node.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'

const directory = t.testdir({})
const url = `file://${directory}/backup`
const sources = ['flag', 'variable', 'file'] as const
type Setting = readonly [source: (typeof sources)[number], name: string, value: string]

/** Reads the options of an ephemeral node with these settings. */
function read(...settings: readonly Setting[]) {
  const from = (source: Setting[0], spell = (name: string) => name) =>
    Object.fromEntries(settings.filter(each => each[0] === source).map(([, name, value]) => [spell(name), value]))
  const config = join(directory, 'config.json')
  writeFileSync(config, JSON.stringify({ ephemeral: true, ...from('file') }))
  return locateNode({ flags: { config, ...from('flag') }, env: from('variable', environmentNameOf), directory })
}

for (const [name, former, value, same, different] of [
  ['backup-to', 'copy-to', url, url, `${url}-2`],
  ['wait-for-backup', 'wait-for-copy', 'true', 'yes', 'false'],
  ['restore-from-backup', 'restore-from-copy', 'false', '0', 'true']
] as const) {
  t.test(`${former} means ${name}, and must not contradict it`, async t => {
    const required: Setting[] = name === 'backup-to' ? [] : [['flag', 'backup-to', url]]
    const expected = await read(...required, ['flag', name, value])
    t.notSame(await read(...required), expected, 'the value is not the default')
    for (const source of sources) {
      const settings: Setting[] = [...required, [source, former, value]]
      t.strictSame(await read(...settings), expected)
      for (const other of sources) {
        t.strictSame(await read(...settings, [other, name, same]), expected)
        await t.rejects(read(...settings, [other, name, different]), {
          message: `--${name} and its former name --${former} have different values: set only --${name}`
        })
      }
    }
  })
}

t.test('the program accepts former flags and variables without a warning, and does not show them', async t => {
  const start = ['start', '--data-dir', join(directory, 'data'), '--backup-to', url]
  const env = { STRETTO_COPY_TO: `${url}-2`, STRETTO_WAIT_FOR_COPY: '1', STRETTO_RESTORE_FROM_COPY: '1' }
  const refusal = { code: 2, err: /^[^\n]*--backup-to and its former name --copy-to have different values[^\n]*\n$/ }
  t.match(await runCommand([...start, '--copy-to', `${url}-2`, '--wait-for-copy', '--restore-from-copy']), refusal)
  t.match(await runCommand(start, { env }), refusal)
  const { out } = await runCommand(['start', '--help'])
  t.match(out, '--backup-to')
  t.notMatch(out, /copy/i)
})

t.test('an embedded node accepts the former names without a warning', async t => {
  const warnings = t.capture(process, 'emitWarning')
  t.intercept(process, 'env', { value: { ...process.env, STRETTO_COPY_TO: url, STRETTO_BACKUP_TO: url } })
  const embedded = (options: object) => readEmbeddedOptions({ dataDir: directory, ephemeral: true, ...options }, [])
  const current = { backupTo: url, waitForBackup: true, restoreFromBackup: false }
  const former = { copyTo: url, waitForCopy: true, restoreFromCopy: false }
  for (const options of [current, former, { ...current, ...former }, { ...former, backupTo: undefined }])
    t.has(await embedded(options), current)
  t.same(warnings(), [])
  await t.rejects(embedded({ ...current, waitForCopy: false }), /`waitForBackup` and its former name `waitForCopy`/)
  await t.rejects(embedded({ nonsense: 1 }), { message: /^(?!.*copy).*valid: .*backupTo/i })
  await embedded({ ...former, backupKey: undefined })
  t.match(warnings(), [{ args: [/the backup is not encrypted/] }])
})
