// Up to four revisions of one container are alive, and only the one with the visitors may take the backup.
import { checkTraffic } from '../../../helpers/sim/platform/site.ts'

export async function scenario(): Promise<void> {
  await checkTraffic([
    { kind: 'three-revisions', hasStrayVisitor: true },
    { kind: 'cold-start', ms: 15_000 }
  ])
}
