// Says what has failed, if anything has.

export function Fault({ text, place = '' }: { readonly text: string | null; readonly place?: 'card' | '' }) {
  return text === null ? null : (
    <p class={`bad ${place}`} role="alert">
      {text}
    </p>
  )
}
