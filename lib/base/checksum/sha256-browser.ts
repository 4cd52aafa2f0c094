// Replaces `sha256.ts` in browsers. A page without TLS has no `crypto.subtle`.
export { sha256 } from '@noble/hashes/sha2.js'
