// The file operations of the tree, all synchronous: an interface that the file system and the simulated disk implement.

/**
 * The directory of one tree, which may also hold other files.
 * Errors are thrown with the `code` of the operating system.
 */
export interface TableDirectory {
  names(): readonly string[]
  /** Creates an empty file, or empties an existing one. */
  create(name: string): FileWriter
  /** ENOENT if there is no such file. */
  open(name: string): FileReader
  remove(name: string): void
  /** Atomic. Replaces the file `to` if there is one. */
  rename(from: string, to: string): void
  /** Makes all names in the directory durable. */
  sync(): void
}

export interface FileWriter {
  append(bytes: Uint8Array): void
  /** Makes the content durable, not the name. */
  sync(): void
  close(): void
}

export interface FileReader {
  readonly size: number
  /**
   * Fills `into` with the bytes from `offset` on; gives the number of bytes read, which is less at the end of the file.
   */
  read(into: Uint8Array, offset: number): number
  close(): void
}
