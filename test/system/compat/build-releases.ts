// Builds the releases that the tests will try. Test files that run at the same time would each build them.
import { releasedProgram, releases } from './released-program.ts'

for (const release of releases) await releasedProgram(release)
