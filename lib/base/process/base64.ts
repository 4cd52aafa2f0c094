// Base64 for code that the console uses too. A web page has no `Buffer`, and gets `base64-browser.ts`.
export function base64Of(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('base64')
}
