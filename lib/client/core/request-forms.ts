// Keeps each request from a kind of machine that lacks it, and would misread it.
//
// The bytes cannot tell their form: a machine with bytes may have commands of its own that begin like a value or a
// call. So a mark travels beside them, also through a `ByteClient` of the application.
import { StrettoError } from '../../base/errors/errors.ts'

/** `value` is a request of `jsonClient`, `call` one of `machineClient`, and `events` a subscription to events. */
export type RequestForm = 'bytes' | 'value' | 'call' | 'events'

type RequestBytes = Uint8Array & { form?: RequestForm }

/** Changes and returns `bytes`. */
export function withForm(bytes: RequestBytes, form: RequestForm): Uint8Array {
  bytes.form = form
  return bytes
}

export function formOf(request: unknown): RequestForm {
  return (request as RequestBytes | undefined)?.form ?? 'bytes'
}

const faults: Record<RequestForm, string> = {
  bytes: 'connectMachine is only for the machine of an application',
  value: 'jsonClient is only for a jsonMachine',
  call: 'machineClient is only for a machine of defineMachine',
  events: 'this node publishes no events'
}

type Remedies = Readonly<Partial<Record<RequestForm, string>>>

const useStore = 'the node runs the key-value store, so use `connect`'
const useCalls = 'the node runs a machine of defineMachine, so use machineClient'
const useBytes = 'call `propose` and `query` of the connection with JSON.stringify(value), and parse the answer'
const ofBytes: Remedies = {
  value: useBytes,
  call: 'the node runs a machine with bytes, so call `propose` and `query` of the connection, or read its `events`'
}

/** The forms that each kind of machine lacks. A defined machine itself refuses bytes that are no call. */
const remedies = new Map<string | undefined, Remedies>([
  ['key-value', { bytes: useStore, value: useStore, call: useStore, events: `${useStore} and its \`watch\`` }],
  ['defined', { value: useCalls, events: `${useCalls} and its \`watch\` or \`changes\`` }],
  ['json', { call: 'the node runs a jsonMachine, so use jsonClient' }],
  ['memory', ofBytes],
  ['tables', ofBytes],
  ['own-files', ofBytes],
  ['application', { value: useBytes }]
])

/** @param kind - The kind of machine, as the welcome of its node names it. */
export function lackedFormError(form: RequestForm, kind: string | undefined): StrettoError | null {
  const remedy = remedies.get(kind)?.[form]
  if (remedy === undefined) return null
  return new StrettoError('BAD_REQUEST', `${faults[form]}: ${remedy}`, { fate: 'not-applied' })
}
