// The text of a position in the changes of a machine.
//
//   number.id          after the batch with this number and id
//   number.id.row      within the rows as they were after that batch; the next row is in base64url

const positionPattern = /^(\d{1,15})\.([\da-z]{1,32})(?:\.([\w-]+))?$/

export interface Position {
  readonly number: number
  readonly id: string
  readonly row: string | undefined
}

/** Returns null for anything else. */
export function parsePosition(text: unknown): Position | null {
  const [, digits, id, row] = (typeof text === 'string' && positionPattern.exec(text)) || []
  return id === undefined ? null : { number: Number(digits), id, row }
}

export function isRunPosition(text: unknown): text is string {
  const position = parsePosition(text)
  return position !== null && position.row === undefined
}
