// Hands a file that the page has made to the downloads of the browser.

/** @param wanted - Aborts at the latest when the login ends, after which another user may sit at the browser. */
export function saveFile(name: string, content: Blob, wanted: AbortSignal): void {
  wanted.throwIfAborted()
  const link = document.createElement('a')
  link.href = URL.createObjectURL(content)
  link.download = name
  link.click()
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000)
}
