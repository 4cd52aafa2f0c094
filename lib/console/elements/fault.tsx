// Says what has failed, if anything has.

export function Fault({ text, variant = '' }: { readonly text: string | null; readonly variant?: 'card' | '' }) {
  return text === null ? null : (
    <p class={`bad ${variant}`} role="alert">
      {text}
    </p>
  )
}
