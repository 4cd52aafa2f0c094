// `npm run reference`: makes the tables of docs/reference again from the doc comments and options of the source.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { withReferences } from './blocks.ts'
import { ExportedTypes, root } from './types.ts'

const directory = join(root, 'docs/reference')
const types = new ExportedTypes()
try {
  for (const name of readdirSync(directory)) {
    const path = join(directory, name)
    const before = readFileSync(path, 'utf8')
    const page = await withReferences(before, types)
    if (page === before) continue
    writeFileSync(path, page)
    console.log(`docs/reference/${name}`)
  }
} finally {
  types.close()
}
