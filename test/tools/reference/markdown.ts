// Writes the elements of Markdown that the generated sections consist of.

export function code(text: string): string {
  return text.includes('`') ? `\`\` ${text} \`\`` : `\`${text}\``
}

export function codeBlock(language: string, text: string): string {
  return `\`\`\`${language}\n${text}\n\`\`\``
}

/** Joins blocks with blank lines, and leaves out the empty ones. */
export function paragraphs(blocks: readonly string[]): string {
  return blocks.filter(block => block !== '').join('\n\n')
}

/** A list under its label, or nothing if there are no items. */
export function list(label: string, items: readonly string[]): string {
  return items.length === 0 ? '' : paragraphs([label, items.map(item => `- ${item}`).join('\n')])
}

/** The anchor that GitHub gives a heading. */
export function anchorOf(heading: string): string {
  return heading
    .toLowerCase()
    .replaceAll(/[^\w\s-]/g, '')
    .replaceAll(/\s/g, '-')
}

/** Puts each match of `pattern` in backticks, unless it is inside backticks already. */
export function markAsCode(text: string, pattern: RegExp): string {
  return text
    .split(/(`[^`]*`)/)
    .map(part => (part.startsWith('`') ? part : part.replaceAll(pattern, match => code(match))))
    .join('')
}
