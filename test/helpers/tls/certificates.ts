// Certificates for tests: one CA for each file, and what it issues, also with faults.
import { X509Certificate } from 'node:crypto'
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { TlsFiles } from '../../../lib/network/tls/files.ts'
import {
  type CertificateSubject,
  createAuthority,
  type IssuedCertificate,
  issueCertificate
} from '../../../lib/network/tls/issue.ts'

const dayMs = 86_400_000

/** Valid from `from` to `to`, in days from now. */
export function validity(from = -1, to = 30): Pick<CertificateSubject, 'notBefore' | 'notAfter'> {
  return { notBefore: new Date(Date.now() + from * dayMs), notAfter: new Date(Date.now() + to * dayMs) }
}

export class TestAuthority {
  readonly #issued: IssuedCertificate

  constructor(issued: IssuedCertificate) {
    this.#issued = issued
  }

  static async create(): Promise<TestAuthority> {
    return new TestAuthority(await createAuthority(validity(-1, 365)))
  }

  get ca(): string {
    return this.#issued.cert
  }

  /** The same CA, but what it issues names another key id than the one that `ca` has. */
  withOtherKeyId(): TestAuthority {
    const { raw } = new X509Certificate(this.ca)
    const keyIdHeader = Buffer.from('0603551d0e04160414', 'hex')
    const changed = Buffer.from(raw)
    changed[raw.indexOf(keyIdHeader) + keyIdHeader.length]! ^= 1
    return new TestAuthority({ ...this.#issued, cert: new X509Certificate(changed).toString() })
  }

  /** PEM texts for a node of this machine. */
  async node(id: string, more: Partial<CertificateSubject> = {}): Promise<TlsFiles> {
    const subject = { commonName: id, node: id, hosts: ['127.0.0.1', 'localhost'], ...validity(), ...more }
    return { ...(await issueCertificate(this.#issued, subject)), ca: this.ca }
  }

  async client(commonName: string, more: Partial<CertificateSubject> = {}): Promise<TlsFiles> {
    return await this.node(commonName, { node: null, hosts: [], ...more })
  }
}

export class CertificateDirectory {
  readonly path = mkdtempSync(join(tmpdir(), 'stretto-tls-'))

  /** Writes the texts as `name.crt`, `name.key` and `name.ca`; returns the names of the files. */
  write(name: string, { cert, key, ca }: TlsFiles): TlsFiles {
    const files = { cert: this.file(`${name}.crt`), key: this.file(`${name}.key`), ca: this.file(`${name}.ca`) }
    writeFileSync(files.key, key)
    writeFileSync(files.cert, cert)
    writeFileSync(files.ca, ca)
    return files
  }

  file(name: string): string {
    return join(this.path, name)
  }

  remove(): void {
    rmSync(this.path, { recursive: true, force: true })
  }
}

/** The text of each file in a directory, by its name. */
export function contentsOf(directory: string): Record<string, string> {
  const files = readdirSync(directory, { withFileTypes: true }).filter(entry => entry.isFile())
  const names = files.map(({ name }) => name).toSorted()
  return Object.fromEntries(names.map(name => [name, readFileSync(join(directory, name), 'latin1')]))
}
