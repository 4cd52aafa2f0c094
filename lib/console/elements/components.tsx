// The components from which the views are built.
import type { ComponentChildren } from 'preact'
import { useEffect, useRef } from 'preact/hooks'
import { type Loaded, reloadViews } from './polling.ts'

/** One named value in a list of facts. */
export function Fact({ name, value }: { readonly name: string; readonly value: string }) {
  return (
    <div>
      <dt>{name}</dt>
      <dd>{value}</dd>
    </div>
  )
}

/** Says what has failed, if anything has. */
export function Fault({ text }: { readonly text: string | null }) {
  return text === null ? null : (
    <p class="bad" role="alert">
      {text}
    </p>
  )
}

/** Says that a load has failed, or that its first result is still to come. */
export function LoadNotice({ data, error }: Loaded<unknown>) {
  return data === null && error === null ? <p class="quiet">Loading …</p> : <Fault text={error} />
}

export function Warnings({ texts }: { readonly texts: readonly string[] }) {
  return texts.map(text => (
    <p key={text} class="warn">
      {text}
    </p>
  ))
}

/** `children` are the rows. A table that is too wide scrolls, so that the page does not. */
export function Table({ columns, children }: { readonly columns: string[]; readonly children: ComponentChildren }) {
  return (
    <div class="wide">
      <table>
        <thead>
          <tr>
            {columns.map(title => (
              <th key={title}>{title}</th>
            ))}
          </tr>
        </thead>
        <tbody>{children}</tbody>
      </table>
    </div>
  )
}

interface ButtonProps {
  readonly text: string
  readonly click: () => void
  /** Marks the action that the user is expected to take. */
  readonly main?: true
  readonly disabled?: boolean
  /** For one of several buttons that choose what is shown. */
  readonly pressed?: boolean
  readonly expanded?: boolean
}

export function Button({ text, click, main, disabled, pressed, expanded }: ButtonProps) {
  return (
    <button
      type="button"
      class={main ? undefined : 'plain'}
      disabled={disabled}
      aria-pressed={pressed}
      aria-expanded={expanded}
      onClick={click}
    >
      {text}
    </button>
  )
}

/** Names a permission that the user lacks. Without `keys`, it is one for the whole cluster. */
export function Refusal({ permission, keys }: { readonly permission: string; readonly keys?: string }) {
  const scope = keys === undefined ? '' : ` for ${keys === '' ? 'some keys' : keys}`
  const next = 'Log in as another user, or ask an administrator for "stretto role grant-permission".'
  return (
    <p class="card warn">
      {`This needs the permission ${permission}${scope}. ${next}`} <Button text="Try again" click={reloadViews} />
    </p>
  )
}

interface NamespaceInputProps {
  readonly value: string
  readonly offered: readonly string[]
  readonly changed: (namespace: string) => void
}

export function NamespaceInput({ value, offered, changed }: NamespaceInputProps) {
  return (
    <div class="tools">
      <input
        type="search"
        placeholder="namespace, such as team-a/"
        aria-label="Namespace"
        value={value}
        onInput={event => changed(event.currentTarget.value)}
      />
      {offered.map(
        namespace => namespace && <Button key={namespace} text={namespace} click={() => changed(namespace)} />
      )}
    </div>
  )
}

interface DialogProps {
  readonly title: string
  readonly children: ComponentChildren
  readonly close: () => void
}

export function Dialog({ title, children, close }: DialogProps) {
  const element = useRef<HTMLDialogElement>(null)
  useEffect(() => element.current?.showModal(), [])
  return (
    <dialog ref={element} onClose={close} aria-label={title}>
      <h2>{title}</h2>
      {children}
    </dialog>
  )
}
