// Lets the build replace source files, which it finds by their paths in the repository.
import { relative, sep } from 'node:path'

/** The path of a module in the repository, with `/` between its parts on every platform. */
export const pathOf = id => relative('.', id).replaceAll(sep, '/')

/** Builds other code instead of some source files. `replacements` has that code by the path of the file. */
export function replacedFiles(replacements) {
  const unused = new Set(Object.keys(replacements))
  return {
    name: 'replaced files',
    load(id) {
      const path = pathOf(id)
      // A map would lead to lines that the file does not have.
      return unused.delete(path) ? { code: replacements[path], map: { mappings: '' } } : null
    },
    // Without its replacement, a file that has moved would fail only in the installed package.
    renderStart() {
      if (unused.size > 0) this.error(`the build must replace ${[...unused].join(', ')}, which nothing imports`)
    }
  }
}
