// Tells a node which address its client has dialled.

/**
 * A proxy may replace `Host` and name no client, as nginx does by default. It passes this header on, so that a node
 * which is only for its own machine notices a client of another one.
 */
export function dialledHostHeader(url: string): { readonly 'x-forwarded-host': string } {
  return { 'x-forwarded-host': new URL(url).host }
}
