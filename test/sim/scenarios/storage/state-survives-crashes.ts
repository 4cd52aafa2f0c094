// State files are durable before a manifest lists them, and are deleted only when no manifest can refer to them after a
// crash.
import { CrashStory } from '../../../helpers/lsm/crash-story.ts'

/** Only the storage engine, with crashes and errors at any file operation. */
export function scenario(): void {
  for (let seed = 1; seed <= 40; seed++) new CrashStory(seed).run(1000)
}
