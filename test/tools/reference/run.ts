// `npm run reference`: generates the pages of docs/reference again from the source and from the help of the program.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateReference, readPages, referenceDirectory } from './pages.ts'
import { PublicApi } from './public-api.ts'

const api = new PublicApi()
try {
  const current = readPages()
  const { pages } = await generateReference(current, api)
  for (const [path, text] of pages) {
    if (text === current.get(path)) continue
    writeFileSync(join(referenceDirectory, path), text)
    console.log(`docs/reference/${path}`)
  }
} finally {
  api.close()
}
