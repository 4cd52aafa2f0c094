// Lets other nodes use the backup through this one (`relay-client.ts`).
//
// A caller must prove the peer secret or its certificate in the handshake. Such a caller could also join the cluster,
// so the relay shows it no data that a member cannot read. The relay never removes an object, and refuses names outside
// of the backup.
import { isBytes } from '../../base/bytes.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import { errorText } from '../../base/errors/usage-error.ts'
import { Handshake, type Identity } from '../../network/handshake.ts'
import type { Link, LinkHandler, Net } from '../../network/net.ts'
import { hintNames, isKeepName, isObjectName } from '../objects/object-names.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import type { BackupAccess } from './backup-access.ts'
import type { Newcomers } from './newcomers.ts'
import { type RelayAnswer, type RelayCall, readRelayMessage, relayPath, writeRelayMessage } from './relay-messages.ts'

interface RelayServerParts {
  readonly net: Net
  /** `host:port` of this node. */
  readonly address: string
  readonly identity: Identity
  /** Uses the credentials and keys of this node. */
  readonly store: ObjectStore
  readonly access: Pick<BackupAccess, 'outcome' | 'probe'>
  readonly newcomers: Pick<Newcomers, 'add'>
  /** The addresses of the members and newcomers that this node knows. */
  readonly others: () => readonly string[]
  /** Ends the service. */
  readonly signal: AbortSignal
}

export function serveRelay(parts: RelayServerParts): void {
  const { net, address, identity, signal } = parts
  const accept = (link: Link): LinkHandler =>
    Handshake.accept(identity, link, {
      admit: () => null,
      checkProven: () => null,
      proven: (proven, hello) =>
        hello.address === undefined ? serveLink(parts, proven) : acceptIntroduction(parts, proven, hello.address),
      failed: () => {}
    })
  // Listening fails only if the node is stopping and has closed its port, so the error needs no report.
  net.listen(address + relayPath, accept, (error, listener) => {
    if (error !== null) return
    const close = (): void => listener.close(() => {})
    if (signal.aborted) close()
    else signal.addEventListener('abort', close)
  })
}

function acceptIntroduction({ newcomers }: RelayServerParts, link: Link, address: string): LinkHandler {
  newcomers.add(address)
  link.close()
  return { open: () => {}, closed: () => {}, message: () => {} }
}

function serveLink({ store, access, others }: RelayServerParts, link: Link): LinkHandler {
  const offer = async (): Promise<void> => {
    // A successful probe may be old, so test again. A failed one is recent, because failed probes are retried.
    if ((access.outcome?.kind ?? 'able') === 'able') await access.probe()
    const { outcome } = access
    if (outcome?.kind === 'able') return link.send(writeRelayMessage({ url: store.url, isEmpty: outcome.isEmpty }))
    link.send(writeRelayMessage({ others: others() }))
    link.close()
  }
  void offer()
  return {
    open: () => {},
    closed: () => {},
    message: bytes => {
      const message = readRelayMessage(bytes)
      if (message === null || access.outcome?.kind !== 'able') return link.close()
      const call = message.header as RelayCall
      const answer = (fields: Omit<RelayAnswer, 'number'>, body?: Uint8Array): void =>
        link.send(writeRelayMessage({ number: call.number, ...fields }, body))
      perform(store, call, message.body).then(
        result => (isBytes(result) ? answer({ result: true }, result) : answer({ result })),
        (error: unknown) =>
          answer({ error: errorText(error), isCorrupt: error instanceof StrettoError && error.code === 'CORRUPT' })
      )
    }
  }
}

async function perform(
  store: ObjectStore,
  call: RelayCall,
  body: Uint8Array
): Promise<Uint8Array | boolean | string[]> {
  const { method, name, after = '', limit } = call
  const isListing = method === 'list' || method === 'directories'
  const isPlain = [name, after].every(text => /^(?!\/)[a-z0-9/-]*$/.test(text))
  if (!isPlain || !(isListing || isObjectName(name) || isKeepName(name) || hintNames.includes(name)))
    throw new Error('the name does not belong to a backup')
  switch (method) {
    case 'put':
      return store.put(name, body, call.isOnce === true).then(() => true)
    case 'create':
      return store.create(name, body)
    case 'get':
      return (await store.get(name)) ?? false
    case 'list':
      return store.list(name, { after, ...(typeof limit === 'number' && { limit }) })
    case 'directories':
      return store.directories(name)
    default:
      throw new Error('this node does not know the call')
  }
}
