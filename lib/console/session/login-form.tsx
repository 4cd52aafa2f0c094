// Asks for a user and password, or a token.
import { submitting, useAction } from '../elements/action.tsx'
import { Fault } from '../elements/components.tsx'
import type { ConsoleLogin } from './session.ts'

interface LoginFormProps {
  readonly fault: string | null
  readonly login: (credentials: ConsoleLogin) => Promise<void>
}

export function LoginForm({ fault, login }: LoginFormProps) {
  const { act, isBusy } = useAction()
  const submit = submitting<'user' | 'secret'>(({ user, secret }) =>
    act('Log in', () => login(user === '' ? { token: secret.trim() } : { user, password: secret }))
  )
  return (
    <form class="card login" onSubmit={submit}>
      <h1>stretto</h1>
      <label>
        User
        <input name="user" autocomplete="username" placeholder="empty to use a token" autofocus />
      </label>
      <label>
        Password or token
        <input name="secret" type="password" autocomplete="current-password" required />
      </label>
      <Fault text={fault} />
      <button disabled={isBusy}>Log in</button>
    </form>
  )
}
