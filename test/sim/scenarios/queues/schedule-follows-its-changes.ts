// A schedule is declared many times, each time with one other option.
import { checkRedeclarationProperty } from '../../../queue/redeclaration-property.ts'

export async function scenario(): Promise<void> {
  await checkRedeclarationProperty(1, 100)
}
