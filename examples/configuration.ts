// Shared configuration: values with a schema in a namespace, and a local mirror of them in each process.
import { type Codec, connect, StrettoError } from 'stretto'

const endpoints = (process.env['STRETTO_ENDPOINTS'] ?? '127.0.0.1:7001').split(',')
await using db = connect(endpoints)

interface Settings {
  readonly theme: 'dark' | 'light'
  readonly pageSize: number
}

// A Standard Schema (zod, valibot, arktype) can be used instead of this codec.
const settings: Codec<Settings> = {
  encode: value => new TextEncoder().encode(JSON.stringify(check(value))),
  decode: bytes => check(JSON.parse(new TextDecoder().decode(bytes)) as Settings)
}

function check(value: Settings): Settings {
  if (value.pageSize < 1) throw new StrettoError('BAD_REQUEST', 'pageSize: at least 1')
  return value
}

const config = db.sub('config/', settings)
await config.put('web', { theme: 'light', pageSize: 20 })

// Reads of a mirror are local. It receives each change within milliseconds, and survives reconnects.
// Without `skip`, one invalid value would stop it. With it, that key is missing until its value is corrected.
await using mirror = await config.mirror({ undecodable: 'skip' })
let web = mirror.get('web')?.value
console.log('web shows', web?.pageSize, 'rows')

let onChange = (): void => {}
mirror.on('error', error => console.log('ignored:', (error as StrettoError).message))
mirror.on('change', () => {
  web = mirror.get('web')?.value ?? web // keeps the last good value
  console.log('web shows', web?.pageSize, 'rows')
  onChange()
})

// An operator makes a typo, and corrects it.
for (const text of ['{"theme":"light",pageSize:50}', '{"theme":"light","pageSize":50}']) {
  const changed = new Promise<void>(resolve => (onChange = resolve))
  await db.put('config/web', text)
  await changed
}

try {
  await config.put('web', { theme: 'dark', pageSize: 0 })
} catch (error) {
  console.log('refused:', (error as StrettoError).message)
}
await mirror.close()
await config.deleteRange({ prefix: '' })
