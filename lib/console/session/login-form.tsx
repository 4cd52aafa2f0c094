// Asks for a user and password, or a token.
import { useState } from 'preact/hooks'
import { Fault } from '../elements/components.tsx'
import type { ConsoleLogin } from './session.ts'

interface LoginFormProps {
  readonly fault: string | null
  readonly login: (credentials: ConsoleLogin) => Promise<void>
}

export function LoginForm({ fault, login }: LoginFormProps) {
  const [isBusy, setBusy] = useState(false)
  const submit = async (event: SubmitEvent): Promise<void> => {
    event.preventDefault()
    const fields = new FormData(event.currentTarget as HTMLFormElement)
    const [user, secret] = [fields.get('user') as string, fields.get('secret') as string]
    setBusy(true)
    await login(user === '' ? { token: secret.trim() } : { user, password: secret })
    setBusy(false)
  }
  return (
    <form class="card login" onSubmit={event => void submit(event)}>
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
