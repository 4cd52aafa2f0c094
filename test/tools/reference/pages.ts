// Generates the marked parts of the pages in docs/reference. The text around these parts is written by hand.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Node } from 'typescript/unstable/ast'
import { createProgram } from '../../../bin/program.ts'
import { visiblePathsUnder } from '../../helpers/portable-paths.ts'
import { ApiSections } from './api-sections.ts'
import { clientOptionList, commandSections } from './command-sections.ts'
import { contentsOf } from './contents.ts'
import { type Heading, HeadingIndex, headingsOf } from './headings.ts'
import { paragraphs } from './markdown.ts'
import { nodeOptionTable } from './node-options.ts'
import { type Part, partsOf, replaceParts } from './parts.ts'
import { type PublicApi, root } from './public-api.ts'

export const referenceDirectory = join(root, 'docs/reference')

export interface Reference {
  /** The text of each page, by its path in docs/reference. */
  readonly pages: ReadonlyMap<string, string>
  readonly headings: readonly Heading[]
  /** The declarations that the pages explain. */
  readonly explained: ReadonlySet<Node>
}

export function readPages(): Map<string, string> {
  const paths = visiblePathsUnder(referenceDirectory).filter(path => path.endsWith('.md'))
  return new Map(paths.map(path => [path, readFileSync(join(referenceDirectory, path), 'utf8')]))
}

export async function generateReference(current: ReadonlyMap<string, string>, api: PublicApi): Promise<Reference> {
  const headings = [...current].flatMap(([page, text]) => partsOf(page, text)).flatMap(part => headingsOf(part, api))
  const sections = new ApiSections(api, new HeadingIndex(headings))
  const program = await createProgram({ out: () => {}, err: () => {} }, 'every')
  const nodeOptions = await nodeOptionTable()
  const render = (part: Part): string => {
    switch (part.kind) {
      case 'functions':
      case 'calls':
        return paragraphs(headingsOf(part, api).map(heading => sections.call(heading)))
      case 'types':
        return paragraphs(headingsOf(part, api).map(heading => sections.type(heading, part.members)))
      case 'commands':
        return commandSections(program, part.subjects.join(' '))
      case 'clientOptions':
        return clientOptionList()
      case 'nodeOptions':
        return nodeOptions
      case 'contents':
        return ''
      default:
        throw new Error(`${part.page} has a part of the unknown kind ${part.kind}`)
    }
  }
  const pages = [...current].map(([page, text]) => {
    // The contents come last, because they list the headings that the other parts generate.
    const body = replaceParts(page, text, render)
    return [page, body.replace(/(?<=^<!-- contents -->\n\n)/m, () => contentsOf(body))] as const
  })
  return { pages: new Map(pages), headings, explained: sections.explained }
}
