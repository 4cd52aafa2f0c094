// The page. It imports only the type of the router, and shows everything as text, never as HTML.
import { createTRPCClient, createWSClient, retryLink, wsLink } from '@trpc/client'
import type { router } from './router.ts'

const api = createTRPCClient<typeof router>({
  links: [
    // An error without data is a lost connection. An idempotency key makes the retry safe.
    retryLink({
      retry: ({ error: { data }, attempts }) => attempts < 100 && (!data || data.code === 'SERVICE_UNAVAILABLE'),
      retryDelayMs: () => 500
    }),
    wsLink({ client: createWSClient({ url: location.origin.replace('http', 'ws'), keepAlive: { enabled: true } }) })
  ]
})
const element = (id: string) => document.getElementById(id)!
const onError = ({ message }: { message: string }) => element('error').replaceChildren(message)

/** A string in place of the rows is the message of a refusal. */
function show<Row>(id: string, rows: Row[] | string, itemOf: (row: Row) => Partial<HTMLLIElement>) {
  const items = typeof rows === 'string' ? [{ textContent: rows }] : rows.map(itemOf)
  element(id).replaceChildren(...items.map(item => Object.assign(document.createElement('li'), item)))
}

const messageItem = ({ author, text }: { author: string; text: string }) => ({ textContent: `${author}: ${text}` })

let room: string
let subscription: { unsubscribe(): void } | undefined

function enter(name: string) {
  room = name
  element('room').textContent = name
  subscription?.unsubscribe()
  subscription = api.messages.subscribe(name, { onData: rows => show('messages', rows, messageItem), onError })
}

/** `crypto.randomUUID` exists only on pages of HTTPS or localhost. */
const randomKey = () => crypto.getRandomValues(new Uint32Array(4)).join('-')

/** Makes one key for each action of the user, which all its retries share. */
function onSubmit(id: string, act: (key: string, value: string) => Promise<unknown>) {
  const form = document.forms.namedItem(id)!
  const [input, button] = [form.querySelector('input'), form.querySelector('button')!]
  // A second Enter would be a second action with another key. A form ignores it while its button is disabled.
  const setBusy = (isBusy: boolean) => {
    button.disabled = isBusy
    if (input) input.readOnly = isBusy
  }
  form.addEventListener('submit', event => {
    event.preventDefault()
    element('error').replaceChildren()
    setBusy(true)
    act(randomKey(), input?.value ?? '')
      .then(() => form.reset(), onError)
      .finally(() => setBusy(false))
  })
}

onSubmit('signUp', (key, user) => api.signUp.mutate({ key, user }))
onSubmit('join', (key, name) => api.join.mutate({ key, room: name }).then(() => enter(name)))
onSubmit('leave', key => api.leave.mutate({ key, room }))
onSubmit('send', (key, text) => api.send.mutate({ key, room, text }))
onSubmit('search', (_key, words) => api.search.query({ room, words }).then(rows => show('found', rows, messageItem)))
api.user.subscribe(undefined, {
  onData: user => element('user').replaceChildren(user === null ? 'You are not signed in.' : `Signed in as ${user}.`),
  onError
})
api.rooms.subscribe(undefined, {
  onData: names => show('rooms', names, name => ({ textContent: name, onclick: () => enter(name) })),
  onError
})
enter('lobby')
