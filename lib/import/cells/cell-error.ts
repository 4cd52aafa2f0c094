// The refusal of a cell, and the option with which the import would accept it.
import { quoteEscaped } from '../../export/columns.ts'

export type SuggestedOption = readonly [flag: string, value?: string]

/** It has an option only if the cell leaves no choice. Otherwise its message names the alternatives. */
export class CellError extends SyntaxError {
  readonly option: SuggestedOption | undefined

  constructor(message: string, option?: SuggestedOption) {
    super(message)
    this.option = option
  }
}

export function refuseCell(text: string, fault: string, option?: SuggestedOption): never {
  throw new CellError(`${quoteEscaped(text)} ${fault}`, option)
}
