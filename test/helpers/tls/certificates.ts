// Certificates for tests: one CA for each file, and what it issues, also with faults.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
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
    return new TestAuthority(await createAuthority(validity()))
  }

  get ca(): string {
    return this.#issued.cert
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
