// A deploy ends at a time without visitors, after a test request to the new instance and a visitor of the old one.
import { checkTraffic } from '../../helpers/sim/platform/site.ts'

export async function scenario(): Promise<void> {
  await checkTraffic([{ kind: 'quiet-smoke-test' }], { hasBackgroundWork: false })
}
