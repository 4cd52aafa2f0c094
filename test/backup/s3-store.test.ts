// What the store of a bucket does with the answers that S3 documents, and where it gets its credentials.
import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer, type IncomingMessage } from 'node:http'
import { createSecureServer } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { type Test, t } from 'tap'
import { claimGeneration, readLineage } from '../../lib/backup/objects/lineage.ts'
import { signForGoogle } from '../../lib/backup/stores/google-signature.ts'
import { openObjectStore } from '../../lib/backup/stores/open-store.ts'
import { bucketUrl, isGoogle } from '../../lib/backup/stores/s3-endpoint.ts'
import { type S3Answer, type S3Request, S3Store, type SendS3Request } from '../../lib/backup/stores/s3-store.ts'
import type { Env } from '../../lib/base/env.ts'
import { builtProgram } from '../helpers/cluster/built-program.ts'
import { LoopbackBucket } from '../helpers/cluster/loopback-bucket.ts'
import { MemoryBucket, s3Fault } from '../helpers/sim/object-store.ts'
import { until } from '../helpers/time/awaited.ts'
import { VirtualTime } from '../helpers/time/virtual-time.ts'
import { TestAuthority } from '../helpers/tls/certificates.ts'

const bytes = Buffer.from('content')

/** A store whose first requests get these answers, and whose pauses take no time. */
function scripted(...answers: readonly (S3Answer | ((request: S3Request) => S3Answer))[]) {
  const bucket = new MemoryBucket()
  const pauses: number[] = []
  const env: Pick<Env, 'after' | 'random'> = {
    random: () => 0,
    after: (ms, wake) => {
      // The longer times are those for which an answer is awaited.
      if (ms >= 2_000) return () => {}
      pauses.push(ms)
      setImmediate(wake)
      return () => {}
    }
  }
  const left = [...answers]
  const send = async (request: S3Request): Promise<S3Answer> => {
    const next = left.shift() ?? bucket.answer(request)
    return typeof next === 'function' ? next(request) : next
  }
  return {
    bucket,
    pauses,
    store: new S3Store({ url: 's3://test', prefix: '', send, env, signal: new AbortController().signal })
  }
}

t.test('503 is retried with growing pauses, and then reported', async t => {
  const busy = s3Fault(503, 'SlowDown')
  const { store, pauses } = scripted(...Array.from({ length: 6 }, () => busy))
  await t.rejects(store.get('a'), { message: 's3://test has refused GET: 503 SlowDown' })
  t.strictSame(pauses, [50, 100, 200, 400, 800])
})

t.test('a conditional write is retried after 409, which has stored nothing', async t => {
  const { store, bucket } = scripted(s3Fault(409, 'ConditionalRequestConflict'))
  t.equal(await store.create('a', bytes), true)
  t.equal(bucket.objects.get('a'), bytes)
  t.equal(await store.create('a', bytes), false)
})

/** A store in virtual time, whose requests the test delivers and answers. */
function unanswered() {
  const time = new VirtualTime()
  const bucket = new MemoryBucket()
  const sent: { at: number; signal: AbortSignal; progressed: () => void; land: () => void; answer: () => void }[] = []
  const send: SendS3Request = (request, signal, progressed) =>
    new Promise(resolve => {
      const land = (): S3Answer => bucket.answer(request)
      sent.push({ at: time.now, signal, progressed, land, answer: () => resolve(land()) })
    })
  const env = time.env('store')
  const store = new S3Store({ url: 's3://test', prefix: '', send, env, signal: new AbortController().signal })
  return { time, bucket, store, sent, times: () => sent.map(({ at }) => at) }
}

t.test('a request without an answer is repeated after 2 s, and given up after a minute', async t => {
  const { time, store, sent, times } = unanswered()
  const failed = t.rejects(store.get('a'), { message: 's3://test cannot be reached: no answer within 60 s' })
  time.run(60_000)
  await failed
  t.strictSame(times(), [0, 2_000, 6_000, 14_000, 30_000])
  t.ok(sent.every(({ signal }) => signal.aborted))
})

t.test('the first answer counts, also that of a slow first request, and ends the repetitions', async t => {
  for (const answering of [0, 1]) {
    const { time, store, sent } = unanswered()
    const stored = store.put('a', bytes)
    time.run(5_000)
    t.notOk(sent[0]!.signal.aborted)
    sent[answering]!.answer()
    await stored
    t.ok(sent[1 - answering]!.signal.aborted)
    sent[1 - answering]!.progressed()
    time.run(60_000)
    t.equal(sent.length, 2)
  }
})

t.test('a download that progresses and a large upload are not repeated', async t => {
  const { time, store, sent, times } = unanswered()
  void store.get('a')
  void store.put('b', new Uint8Array(8_000_000))
  for (let second = 0; second < 30; second++) {
    time.run(1_000)
    sent[0]!.progressed()
  }
  time.run(5_000)
  t.strictSame(times(), [0, 0, 32_000, 34_000])
})

t.test('a repeated conditional write finds its own object, and a late one replaces nothing', async t => {
  const { time, bucket, store, sent } = unanswered()
  const created = store.create('a', bytes)
  sent[0]!.land()
  time.run(6_000)
  sent[1]!.answer()
  t.equal(await created, false)
  t.equal(bucket.objects.get('a'), bytes)
  const newer = Buffer.from('newer')
  bucket.objects.set('a', newer)
  sent[2]!.land()
  t.equal(bucket.objects.get('a'), newer)
})

t.test('a write that may take effect only once is repeated only after 429', async t => {
  const { time, store, sent } = unanswered()
  const failed = t.rejects(store.put('a', bytes, true), { message: /no answer within 8 s/ })
  time.run(60_000)
  await failed
  t.equal(sent.length, 1)
  const reset = (): never => {
    throw new Error('reset')
  }
  for (const fault of [s3Fault(503, 'SlowDown'), reset]) {
    const { store, bucket } = scripted(fault)
    await t.rejects(store.put('a', bytes, true), { message: /503 SlowDown|reset/ })
    t.equal(bucket.objects.size, 0)
  }
  const limited = scripted(s3Fault(429, 'SlowDown'))
  await limited.store.put('a', bytes, true)
  t.equal(limited.bucket.objects.get('a'), bytes)
})

t.test('only NoSuchKey proves that an object is absent', async t => {
  await t.rejects(scripted(s3Fault(404, 'NoSuchBucket')).store.get('a'), { message: /404 NoSuchBucket/ })
  await t.rejects(scripted({ status: 404, bytes: Buffer.from('<html>') }).store.get('a'), { message: /404/ })
  await t.rejects(scripted(s3Fault(403, 'NoSuchKey')).store.get('a'), { message: /403/ })
  t.equal(await scripted().store.get('a'), null)
})

t.test('only a request that was signed for another region is explained by the region', async t => {
  const fault = Buffer.from('<Error><Code>Refused</Code><Region>eu-west-1</Region></Error>')
  await t.rejects(scripted({ status: 400, bytes: fault }).store.get('a'), { message: /set AWS_REGION=eu-west-1$/ })
  await t.rejects(scripted({ status: 403, bytes: fault }).store.get('a'), { message: /has refused GET: 403 Refused$/ })
})

t.test('a listing that is cut short is never taken for a complete one', async t => {
  for (const text of [
    '',
    '<html></html>',
    '<ListBucketResult><Contents><Key>a',
    '<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>'
  ]) {
    const { store } = scripted(...Array.from({ length: 6 }, () => ({ status: 200, bytes: Buffer.from(text) })))
    await t.rejects(readLineage(store), { message: 's3://test has answered with an incomplete listing' })
  }
})

t.test('a service that ignores If-None-Match gets no generation', async t => {
  const { bucket } = scripted()
  const unconditional = (request: S3Request): S3Answer => bucket.answer({ ...request, headers: {} })
  const { store } = scripted(...Array.from({ length: 9 }, () => unconditional))
  const record = { cluster: 'a'.repeat(32), parent: null, revision: 0, time: 1 }
  await t.rejects(claimGeneration(store, 1, record), { name: 'UsageError', message: /ignores If-None-Match/ })
  t.equal(bucket.objects.size, 0)
})

t.test('a service that refuses If-None-Match is named, at the first answer', async t => {
  const bucket = await LoopbackBucket.start(t)
  const store = openObjectStore('s3://bucket/shop', bucket.variables)
  const named = Buffer.from(
    '<Error><Code>InvalidArgument</Code><Message>if-none-match is unsupported</Message></Error>'
  )
  for (const answer of [
    s3Fault(501, 'NotImplemented'),
    s3Fault(400, 'NotImplemented'),
    { status: 400, bytes: named }
  ]) {
    bucket.intercept = () => answer
    const message = /^127\.0\.0\.1:\d+ has no conditional writes .* in s3:\/\/bucket\/shop: use another service$/
    await t.rejects(store.create('a', bytes), { name: 'UsageError', message })
  }
  t.equal(bucket.requests.length, 3)
  bucket.intercept = () => s3Fault(400, 'ExpiredToken')
  await t.rejects(store.create('a', bytes), { name: 'Error', message: /400 ExpiredToken/ })
})

const googleKey = { accessKeyId: 'GOOG1EXAMPLEEXAMPLEEXAMPLE', secretAccessKey: 'secret' }

t.test('Google Cloud Storage gets its own precondition, and no header of Amazon beside it', async t => {
  const bucket = await LoopbackBucket.start(t)
  bucket.intercept = request => {
    const isConditional = request.headers!['x-goog-if-generation-match'] === '0'
    if (isConditional && Object.keys(request.headers!).some(name => name.startsWith('x-amz-')))
      return s3Fault(400, 'ExcessHeaderValues')
    return bucket.answer({ ...request, headers: isConditional ? { 'if-none-match': '*' } : {} })
  }
  const store = openObjectStore('s3://bucket', { ...bucket.variables, AWS_ACCESS_KEY_ID: googleKey.accessKeyId })
  const record = { cluster: 'a'.repeat(32), parent: null, revision: 0, time: 1 }
  await claimGeneration(store, 1, record)
  t.match(await claimGeneration(store, 1, { ...record, cluster: 'b'.repeat(32) }), { cluster: record.cluster })
  t.ok(isGoogle('https://storage.googleapis.com/bucket/', { accessKeyId: 'key' }))
  t.ok(isGoogle('https://bucket.storage.europe-west3.rep.googleapis.com/', { accessKeyId: 'key' }))
  t.notOk(isGoogle('https://googleapis.com.example.org/bucket/', { accessKeyId: 'GOOGLER' }))
})

t.test('the signature for Google is that of curl --aws-sigv4 goog:goog:auto:storage', async t => {
  const headers = {
    'x-goog-if-generation-match': '0',
    'content-type': 'text/plain',
    'content-md5': 'mgNkuembtIDdJeHwKEyFVQ=='
  }
  const request = { method: 'PUT', url: 'https://storage.googleapis.com/bucket/shop(1)/a', headers, body: bytes }
  const signed = signForGoogle(request, googleKey, '2026-12-26T09:46:48.250Z')
  t.equal(signed.url, 'https://storage.googleapis.com/bucket/shop%281%29/a')
  t.equal(
    signed.headers['authorization'],
    'GOOG4-HMAC-SHA256 Credential=GOOG1EXAMPLEEXAMPLEEXAMPLE/20261226/auto/storage/goog4_request, ' +
      'SignedHeaders=content-md5;content-type;host;x-goog-content-sha256;x-goog-date;x-goog-if-generation-match, ' +
      'Signature=52291a3d928e23884bb3203303dc2a54a262cf5fdd41f8d3a2ac7ea95dadedfc'
  )
})

t.test('the bucket is in the host or in the path', async t => {
  const amazon = { bucket: 'backups', region: 'eu-west-1', service: null, addressStyle: null }
  t.equal(bucketUrl(amazon), 'https://backups.s3.eu-west-1.amazonaws.com/')
  t.equal(
    bucketUrl({ ...amazon, bucket: 'backups.example.org' }),
    'https://s3.eu-west-1.amazonaws.com/backups.example.org/'
  )
  t.equal(bucketUrl({ ...amazon, region: 'cn-north-1' }), 'https://backups.s3.cn-north-1.amazonaws.com.cn/')
  const other = { ...amazon, service: 'https://s3.example.org:9000/' }
  t.equal(bucketUrl(other), 'https://s3.example.org:9000/backups/')
  t.equal(bucketUrl({ ...other, addressStyle: 'virtual' }), 'https://backups.s3.example.org:9000/')
})

t.test('over HTTP', async t => {
  const bucket = await LoopbackBucket.start(t)
  const requests = new AbortController()
  const store = openObjectStore('s3://bucket/shop', bucket.variables, requests.signal)
  await store.put('a', bytes)
  t.equal(
    bucket.requests[0]!.headers!['content-md5'],
    createHash('md5').update(bytes).digest('base64'),
    'Object Lock needs a checksum'
  )
  bucket.intercept = () => ({ ...s3Fault(301, 'PermanentRedirect'), headers: { 'x-amz-bucket-region': 'eu-west-1' } })
  await t.rejects(store.get('a'), { message: 's3://bucket/shop is in the region eu-west-1: set AWS_REGION=eu-west-1' })
  bucket.intercept = () => {
    bucket.intercept = () => null
    return new Promise(() => {})
  }
  t.same(Buffer.from((await store.get('a'))!), bytes, 'a connection that stays silent is not used for the repetition')
  bucket.intercept = () => new Promise(() => {})
  const aborted = t.rejects(store.get('b'), { message: 'stopped' })
  await until('the request arrives', () => bucket.requests.at(-1)!.key === 'shop/b')
  requests.abort(new Error('stopped'))
  await aborted
})

t.test('a service that offers HTTP/2 gets HTTP/1.1, so that a repetition has its own connection', async t => {
  const { cert, key, ca } = await (await TestAuthority.create()).node('n1', { hosts: ['127.0.0.1'] })
  const versions = new Set<string>()
  const server = createSecureServer({ cert, key, allowHTTP1: true }, ({ httpVersion }, response) => {
    versions.add(httpVersion)
    response.writeHead(403).end()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => server.close())
  // Only a new process can be told to trust another authority.
  const env = {
    NODE_EXTRA_CA_CERTS: join(t.testdir({ ca }), 'ca'),
    AWS_ENDPOINT_URL: `https://127.0.0.1:${(server.address() as AddressInfo).port}`,
    AWS_ACCESS_KEY_ID: 'key',
    AWS_SECRET_ACCESS_KEY: 'secret',
    AWS_EC2_METADATA_DISABLED: 'true'
  }
  const listing = promisify(execFile)(process.execPath, [builtProgram, 'snapshot', 'list', 's3://bucket'], { env })
  await t.rejects(listing, { message: /refused GET: 403/ })
  t.same([...versions], ['1.1'])
})

/**
 * The AWS SDK reads the variables of the process. It sees only these, and never the metadata address of a real machine.
 */
function withPlatform(t: Test, variables: Readonly<Record<string, string>>): void {
  const before = process.env
  const directory = t.testdir({
    credentials: '[backups]\naws_access_key_id = PROFILE\naws_secret_access_key = secret\n'
  })
  const files = {
    AWS_SHARED_CREDENTIALS_FILE: join(directory, 'credentials'),
    AWS_CONFIG_FILE: join(directory, 'config')
  }
  const others = Object.entries(before).filter(([name]) => !name.startsWith('AWS_'))
  process.env = { ...Object.fromEntries(others), ...files, AWS_EC2_METADATA_DISABLED: 'true', ...variables }
  t.teardown(() => {
    process.env = before
  })
}

const keyOf = ({ headers }: S3Request): string => /Credential=(\w+)/.exec(headers!['authorization']!)![1]!

t.test('credentials of a profile', async t => {
  const bucket = await LoopbackBucket.start(t)
  withPlatform(t, { AWS_PROFILE: 'backups' })
  await openObjectStore('s3://bucket', { AWS_ENDPOINT_URL: bucket.variables['AWS_ENDPOINT_URL'] }).list('')
  t.equal(keyOf(bucket.requests[0]!), 'PROFILE')
})

t.test('credentials of a container role are renewed when they expire', async t => {
  const bucket = await LoopbackBucket.start(t)
  let issued = 0
  const agent = createServer((_, response) => {
    const lifeMs = ++issued === 1 ? 1_000 : 3_600_000
    const Expiration = new Date(Date.now() + lifeMs).toISOString()
    response.end(
      JSON.stringify({ AccessKeyId: `ROLE${issued}`, SecretAccessKey: 'secret', Token: `token${issued}`, Expiration })
    )
  })
  await once(agent.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => agent.close().closeAllConnections())
  withPlatform(t, { AWS_CONTAINER_CREDENTIALS_FULL_URI: `http://127.0.0.1:${(agent.address() as AddressInfo).port}/` })
  const store = openObjectStore('s3://bucket', { AWS_ENDPOINT_URL: bucket.variables['AWS_ENDPOINT_URL'] })
  await until('a request has the second key', async () => {
    await store.list('')
    return keyOf(bucket.requests.at(-1)!) === 'ROLE2'
  })
  t.equal(bucket.requests.at(-1)!.headers!['x-amz-security-token'], 'token2')
})

/**
 * Plays the token service and the metadata service of a platform on loopback, and directs the AWS SDK to it for both.
 */
async function startPlatformService(t: Test, answer: (request: IncomingMessage, body: string) => string | null) {
  const server = createServer((request, response) => {
    void text(request).then(body => {
      const content = answer(request, body)
      response.writeHead(content === null ? 401 : 200).end(content)
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => server.close().closeAllConnections())
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  return { AWS_ENDPOINT_URL_STS: url, AWS_EC2_METADATA_SERVICE_ENDPOINT: url }
}

/** Far away, since a renewal in the background could outlast the test and its variables. */
const expiration = new Date(Date.now() + 43_200_000).toISOString()

t.test('credentials of a web identity, as on EKS', async t => {
  const bucket = await LoopbackBucket.start(t)
  const asked: Record<string, string>[] = []
  const endpoints = await startPlatformService(t, (_, body) => {
    asked.push(Object.fromEntries(new URLSearchParams(body)))
    const key = '<AccessKeyId>POD</AccessKeyId><SecretAccessKey>secret</SecretAccessKey>'
    const credentials = `<Credentials>${key}<SessionToken>session</SessionToken><Expiration>${expiration}</Expiration></Credentials>`
    const result = `<AssumeRoleWithWebIdentityResult>${credentials}</AssumeRoleWithWebIdentityResult>`
    return `<AssumeRoleWithWebIdentityResponse>${result}</AssumeRoleWithWebIdentityResponse>`
  })
  const role = 'arn:aws:iam::123456789012:role/backups'
  const tokenFile = join(t.testdirName, 'token')
  withPlatform(t, { ...endpoints, AWS_REGION: 'eu-west-1', AWS_ROLE_ARN: role, AWS_WEB_IDENTITY_TOKEN_FILE: tokenFile })
  writeFileSync(tokenFile, 'identity')
  const store = openObjectStore('s3://bucket', { AWS_ENDPOINT_URL: bucket.variables['AWS_ENDPOINT_URL'] })
  await store.put('a', bytes)
  await store.get('a')
  t.match(asked, [{ Action: 'AssumeRoleWithWebIdentity', RoleArn: role, WebIdentityToken: 'identity' }])
  t.equal(asked.length, 1, 'the credentials are kept for the next request')
  t.strictSame(bucket.requests.map(keyOf), ['POD', 'POD'])
  t.equal(bucket.requests[1]!.headers!['x-amz-security-token'], 'session')
})

t.test('credentials of an instance role, as on EC2', async t => {
  const bucket = await LoopbackBucket.start(t)
  const roles = '/latest/meta-data/iam/security-credentials/'
  const endpoints = await startPlatformService(t, ({ method, url, headers }) => {
    if (method === 'PUT' && url === '/latest/api/token') return 'ticket'
    // As on an instance that requires IMDSv2.
    if (headers['x-aws-ec2-metadata-token'] !== 'ticket') return null
    if (url === roles) return 'backups'
    const credentials = { AccessKeyId: 'INSTANCE', SecretAccessKey: 'secret', Token: 'session', Expiration: expiration }
    return url === `${roles}backups` ? JSON.stringify(credentials) : null
  })
  withPlatform(t, { ...endpoints, AWS_EC2_METADATA_DISABLED: 'false' })
  await openObjectStore('s3://bucket', { AWS_ENDPOINT_URL: bucket.variables['AWS_ENDPOINT_URL'] }).list('')
  t.equal(keyOf(bucket.requests[0]!), 'INSTANCE')
  t.equal(bucket.requests[0]!.headers!['x-amz-security-token'], 'session')
})
