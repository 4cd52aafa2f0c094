// Builds the releases that the tests try today. Test files that run at the same time would each build them.
import { releasedProgram, releasesWithMilestones } from './released-program.ts'

for (const release of releasesWithMilestones) await releasedProgram(release)
