// Shows the values under any prefix as a table. The columns are the fields of the records on the current page.

import { RecordPages, ReverseCheckbox } from '../collections/record-pages.tsx'
import { recordsUnder } from '../collections/record-source.ts'
import { changeSelection, parseSelection } from '../collections/selection.ts'
import { submitting } from '../elements/action.tsx'
import type { ViewProps } from '../session/session.ts'
import { Breadcrumbs } from './breadcrumbs.tsx'
import { toPath } from './key-path.ts'

export function PrefixTable({ session: { userKeys }, path }: Pick<ViewProps, 'session' | 'path'>) {
  const selection = parseSelection('keys/table', path)
  const prefix = selection.collection
  const open = submitting<'prefix'>(fields => changeSelection(selection, { collection: fields.prefix }))
  return (
    <>
      <Breadcrumbs prefix={prefix} />
      <section key={prefix} class="card">
        <form class="tools order" autocomplete="off" onSubmit={open}>
          <input type="search" name="prefix" aria-label="Prefix" placeholder="prefix" defaultValue={prefix} />
          <button class="plain">Open</button>
          <ReverseCheckbox selection={selection} />
          <a class="button" href={`#/keys/in/${toPath(prefix)}`}>
            Show as a list
          </a>
        </form>
        <RecordPages source={recordsUnder(userKeys, prefix)} selection={selection} />
      </section>
    </>
  )
}
