// Encrypts a response for the one process that has asked for it.
//
// The answers to `fetchSockets` contain the cookies and tokens of visitors, and the history and the backup of a cluster
// keep every message for days. So a request carries a public key whose private half is only in the memory of its
// process. The construction is ECIES: ECDH on P-256 with a new key pair for each response, HKDF, and AES-256-GCM. It
// hides the response from readers of the store. It does not authenticate the requester.
import { createCipheriv, createDecipheriv, createECDH, type ECDH, hkdfSync } from 'node:crypto'
import { serialize } from 'node:v8'
import { deserialize } from './deserialize.ts'

/** A value that only the owner of one `ResponseKey` can read. */
export interface EncryptedResponse {
  /** The public key in the request. */
  readonly recipient: Uint8Array
  /** The public key that the responder has made for this response. */
  readonly publicKey: Uint8Array
  readonly ciphertext: Uint8Array
  readonly tag: Uint8Array
}

const curve = 'prime256v1'
const algorithm = 'aes-256-gcm'
/** Each key encrypts only one response. */
const nonce = new Uint8Array(12)

/** The key pair with which a process receives responses. */
export class ResponseKey {
  readonly #pair = createECDH(curve)
  readonly publicKey: Buffer = this.#pair.generateKeys()

  opens({ recipient }: EncryptedResponse): boolean {
    return this.publicKey.equals(recipient)
  }

  /** Throws if the response is for another key, or was altered. */
  decrypt({ publicKey, ciphertext, tag }: EncryptedResponse): unknown {
    const decipher = createDecipheriv(algorithm, sharedKey(this.#pair, publicKey), nonce, { authTagLength: 16 })
    return deserialize(Buffer.concat([decipher.setAuthTag(tag).update(ciphertext), decipher.final()]))
  }
}

export function encryptResponse(value: unknown, recipient: Uint8Array): EncryptedResponse {
  const pair = createECDH(curve)
  const publicKey = pair.generateKeys()
  const cipher = createCipheriv(algorithm, sharedKey(pair, recipient), nonce)
  const ciphertext = Buffer.concat([cipher.update(serialize(value)), cipher.final()])
  return { recipient, publicKey, ciphertext, tag: cipher.getAuthTag() }
}

function sharedKey(own: ECDH, other: Uint8Array): Uint8Array {
  return new Uint8Array(hkdfSync('sha256', own.computeSecret(other), '', 'stretto socket.io response', 32))
}
