// Declares an index without a collection, so that a test can choose the size of the steps of its build.
import type { Store } from '../../../lib/client/store.ts'
import { decodeNumberValue } from '../../../lib/client/write/result-decoders.ts'
import { indexCommand } from '../../../lib/collection/admin/index-admin.ts'
import { declaration, definitionOf, type IndexTerms } from '../machine/index-requests.ts'

/** Resolves with the id. The fields have the notation of `definitionOf`. */
export async function declareIndex(
  db: Pick<Store<unknown>, 'internals'>,
  pattern: string,
  fields: readonly string[],
  terms: IndexTerms & { readonly stepWork?: number } = {}
): Promise<number> {
  const command = declaration(definitionOf(pattern, fields, terms), pattern, terms.stepWork)
  const result: { readonly value: number } = await db.internals.session.sendWrite(
    indexCommand(command, decodeNumberValue),
    {}
  )
  return result.value
}
