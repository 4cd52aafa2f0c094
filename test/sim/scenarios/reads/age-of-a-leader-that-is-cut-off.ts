// `maxStaleness` excludes nodes that may have lacked a committed write for longer: also a leader that is cut
// off, and who follows it.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { closeLinks, commitElsewhere } from '../../../helpers/sim/lost-leader.ts'
import { forEachReader, minorityReaders, type ReadSetting } from '../../../helpers/sim/readers.ts'

export async function scenario(): Promise<void> {
  await forEachReader(minorityReaders, { seed: 7_000_001 }, compareAges)
}

/** The other voters commit a command, which the reader then lacks for three seconds. */
async function compareAges(setting: ReadSetting): Promise<void> {
  const { scene, reader, side, rest } = setting
  scene.partition(side, rest)
  closeLinks(setting)
  await commitElsewhere(setting, 'new')
  const committedAt = scene.now
  for (let turn = 0; turn < 60; turn++) {
    await scene.pass(50)
    const { stateAgeMs } = reader.node!
    const lacksMs = scene.now - committedAt
    check(stateAgeMs >= lacksMs, 'IK3', () => `${reader.id} is ${lacksMs} ms behind, and says ${stateAgeMs} ms`)
  }
}
