// The filter of an index: values for its first fields, and bounds for the next one.
import { useState } from 'preact/hooks'
import type { TextFilter } from '../../collection/admin/filter.ts'
import { fieldName } from '../../collection/admin/index-text.ts'
import type { IndexField } from '../../protocol/kv/indexes/definition.ts'
import { Button } from '../elements/components.tsx'
import { noFilter } from './selection.ts'

const boundLabels = [
  ['gte', 'at least'],
  ['lte', 'at most'],
  ['startsWith', 'starts with']
] as const

interface FilterFormProps {
  readonly fields: readonly IndexField[]
  readonly filter: TextFilter
  readonly apply: (filter: TextFilter) => void
}

/** Offers only what the index can answer: a field gets its inputs once all earlier fields have values. */
export function FilterForm({ fields, filter, apply }: FilterFormProps) {
  const [texts, setTexts] = useState(() => textsOf(filter))
  const typed = fields.map((_, at) => texts[`value-${at}`] ?? '')
  const values = typed.slice(0, [...typed, ''].indexOf(''))
  const next = values.length
  const hasBounds = next < fields.length && fields.slice(next).every(({ path }) => !path.includes(null))
  const offered = hasBounds ? boundLabels : []
  const submit = (event: SubmitEvent): void => {
    event.preventDefault()
    const bounds = offered.map(([relation]) => ({ relation, text: texts[`${relation}-${next}`] ?? '' }))
    apply({ values, bounds: bounds.filter(({ text }) => text !== '') })
  }
  const input = (name: string, label: string) => (
    <label key={name}>
      {label}
      <input
        name={name}
        value={texts[name] ?? ''}
        autocomplete="off"
        onInput={event => setTexts({ ...texts, [name]: event.currentTarget.value })}
      />
    </label>
  )
  return (
    <form class="tools filter" onSubmit={submit}>
      {fields
        .slice(0, next + 1)
        .map((field, at) =>
          input(`value-${at}`, `${fieldName(field)} ${field.path.includes(null) ? 'contains' : 'is'}`)
        )}
      {offered.map(([relation, label]) => input(`${relation}-${next}`, `${fieldName(fields[next]!)} ${label}`))}
      <button>Filter</button>
      {filter.values.length + filter.bounds.length > 0 && <Button text="Clear" click={() => apply(noFilter)} />}
    </form>
  )
}

/** The name of an input has the position of its field, so that a bound never moves to another field. */
function textsOf({ values, bounds }: TextFilter): Readonly<Record<string, string>> {
  return Object.fromEntries([
    ...values.map((text, at) => [`value-${at}`, text] as const),
    ...bounds.map(({ relation, text }) => [`${relation}-${values.length}`, text] as const)
  ])
}
