// Stores certificates with their private keys, as NAME.crt and NAME.key in one directory.
//
// A file system cannot replace two files in one step. So all new files are first written and synced as NAME.crt.part
// and NAME.key.part, and only then renamed. If the process dies between the two renames of a pair, the missing half is
// complete on the disk, and `finishInterruptedPairs` puts it in place.
import { createPrivateKey, X509Certificate } from 'node:crypto'
import { lstatSync, renameSync } from 'node:fs'
import { open, readdir, readFile, rename, rm, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { refuseInput } from '../../base/errors/errors.ts'
import { systemErrorCode } from '../../base/errors/usage-error.ts'
import { syncDirectory } from '../../base/process/sync-directory.ts'
import { toPromise } from '../../base/process/to-promise.ts'
import { tlsFilesIn } from './files.ts'
import type { IssuedCertificate } from './issue.ts'

const partOf = (file: string): string => `${file}.part`

/**
 * Stores each pair under its name. If one of the files cannot be written, none is replaced. If one cannot be renamed,
 * each name has either its old pair or its new one.
 * @throws StrettoError BAD_REQUEST, system errors
 */
export async function storePairs(directory: string, pairs: ReadonlyMap<string, IssuedCertificate>): Promise<void> {
  for (const { cert, key } of [...pairs.keys()].map(name => tlsFilesIn(directory, name))) {
    refuseLink(cert)
    refuseLink(key)
  }
  try {
    for (const [name, { cert, key }] of pairs) {
      const files = tlsFilesIn(directory, name)
      await writePart(files.key, key, 0o600)
      await writePart(files.cert, cert, 0o644)
    }
    for (const name of pairs.keys()) await renamePair(tlsFilesIn(directory, name))
    await toPromise(done => syncDirectory(directory, done))
  } catch (error) {
    // The first error is the one to report. What cannot be removed does no harm.
    await removeParts(directory, [...pairs.keys()]).catch(() => {})
    throw error
  }
}

/** A rename would replace the link itself, and whoever reads its target would keep the old file without knowing it. */
function refuseLink(file: string): void {
  if (lstatSync(file, { throwIfNoEntry: false })?.isSymbolicLink() !== true) return
  refuseInput(
    `no file was changed, because ${file} is a symbolic link: move its target here, and link to this file from there`
  )
}

async function renamePair({ cert, key }: IssuedCertificate): Promise<void> {
  const oldCert = await readIfExists(cert)
  // The two calls are synchronous, so that no handler of a signal can end the process between them.
  renameSync(partOf(cert), cert)
  try {
    renameSync(partOf(key), key)
  } catch (error) {
    if (oldCert === null) await rm(cert)
    else await rename(await writePart(cert, oldCert, 0o644), cert)
    throw error
  }
}

async function removeParts(directory: string, names: readonly string[]): Promise<void> {
  // If the old certificate could not be put back, the part is the only copy of the key of the new one.
  await finishInterruptedPairs(directory)
  for (const { cert, key } of names.map(name => tlsFilesIn(directory, name))) {
    for (const file of [key, cert]) await rm(partOf(file), { force: true })
  }
}

/** Completes each pair of which an earlier process has renamed only one file. @throws system errors */
export async function finishInterruptedPairs(directory: string): Promise<void> {
  for (const entry of await readdir(directory, { withFileTypes: true })) {
    const [, name, type] = /^(.+)\.(crt|key)\.part$/.exec(entry.name) ?? []
    if (name === undefined || !entry.isFile()) continue
    const { cert, key } = tlsFilesIn(directory, name)
    const isHalfOfPair = type === 'key' ? await isPair(cert, partOf(key)) : await isPair(partOf(cert), key)
    const target = type === 'key' ? key : cert
    if (isHalfOfPair) await rename(partOf(target), target)
  }
}

async function isPair(certFile: string, keyFile: string): Promise<boolean> {
  const [cert, key] = await Promise.all([readIfExists(certFile), readIfExists(keyFile)])
  if (cert === null || key === null) return false
  try {
    return new X509Certificate(cert).checkPrivateKey(createPrivateKey(key))
  } catch {
    // The process has died while it was writing the part, so it has renamed nothing.
    return false
  }
}

/** Returns null if the file does not exist. @throws all other system errors */
export async function readIfExists(file: string): Promise<Buffer | null> {
  try {
    return await readFile(file)
  } catch (error) {
    if (systemErrorCode(error) === 'ENOENT') return null
    throw error
  }
}

/**
 * Writes the next content of `file` beside it, with the owner and the mode of `file`, and returns its path. A new file
 * that root creates is given to the owner of the directory, because the node that reads it seldom runs as root.
 */
async function writePart(file: string, content: string | Uint8Array, newMode: number): Promise<string> {
  const replaced = await stat(file).catch(() => null)
  const { uid, gid } = replaced ?? (await stat(dirname(file)))
  await rm(partOf(file), { force: true })
  const part = await open(partOf(file), 'wx', 0o600)
  try {
    await part.writeFile(content)
    if (process.getuid?.() === 0) await part.chown(uid, gid)
    await part.chmod(replaced === null ? newMode : replaced.mode & 0o777)
    await part.sync()
  } finally {
    await part.close()
  }
  return partOf(file)
}
