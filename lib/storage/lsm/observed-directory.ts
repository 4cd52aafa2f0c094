// Reports each completed operation of a directory. A long job thus shows that its disk is slow, and does not hang.
import type { TableDirectory } from './table-directory.ts'

export function observedDirectory(directory: TableDirectory, completed: () => void): TableDirectory {
  const report = <Result>(result: Result): Result => {
    completed()
    return result
  }
  return {
    names: () => report(directory.names()),
    create: name => {
      const file = report(directory.create(name))
      return {
        append: bytes => report(file.append(bytes)),
        sync: () => report(file.sync()),
        close: () => report(file.close())
      }
    },
    open: name => {
      const file = report(directory.open(name))
      return {
        size: file.size,
        read: (into, offset) => report(file.read(into, offset)),
        close: () => report(file.close())
      }
    },
    remove: name => report(directory.remove(name)),
    rename: (from, to) => report(directory.rename(from, to)),
    sync: () => report(directory.sync())
  }
}
