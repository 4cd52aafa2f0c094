// Shared configuration: values with a schema in a namespace, and a local mirror of them in each process.
import { type Codec, connect, StrettoError } from 'stretto'

const endpoints = (process.env['STRETTO_ENDPOINTS'] ?? '127.0.0.1:7001').split(',')
await using db = connect(endpoints, { strict: true })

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
await using mirror = await config.mirror()
console.log('web shows', mirror.get('web')?.value.pageSize, 'rows')

const changed = new Promise<void>(resolve => {
  mirror.on('change', changes => {
    for (const { type, entry } of changes) console.log(type, entry.key, JSON.stringify(entry.value))
    resolve()
  })
})
await config.update('web', value => ({ ...(value ?? { theme: 'light' }), pageSize: 50 }))
await changed
console.log('web shows', mirror.get('web')?.value.pageSize, 'rows')

try {
  await config.put('web', { theme: 'dark', pageSize: 0 })
} catch (error) {
  console.log('refused:', (error as StrettoError).message)
}
await mirror.close()
await config.deleteRange({ prefix: '' })
