// Checks that the table is complete: each public method has a row or an exemption, and the manual has each exception.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { SignatureKind } from 'typescript/unstable/sync'
import { PublicApi, root } from '../../tools/reference/public-api.ts'
import { exceptions, exemptions } from './exceptions.ts'
import { rows } from './table.ts'

/** The covered types, by the names that the rows give their instances. */
const coveredTypes = {
  db: 'Client',
  'db.cluster': 'KvCluster',
  'db.leases': 'Leases',
  'db.quotas': 'Quotas',
  range: 'Range',
  txn: 'Txn',
  watch: 'Watch',
  mirror: 'Mirror',
  lease: 'Lease',
  lock: 'Lock',
  semaphore: 'Semaphore',
  election: 'Election',
  collection: 'CollectionMembers',
  index: 'UniqueIndex',
  queue: 'JobQueue',
  group: 'QueueGroup',
  job: 'ActiveJob',
  worker: 'QueueWorker',
  machine: 'DefinedClient'
}

function publicMethods(api: PublicApi): string[] {
  const { checker } = api
  return Object.entries(coveredTypes).flatMap(([receiver, typeName]) =>
    api
      .membersOf(api.typeOf(api.find(typeName).symbol))
      .filter(member => {
        const type = checker.getNonNullableType(checker.getTypeOfSymbol(member)!)!
        // The members of a machine's client, such as `call`, are objects with a function for each rule.
        return receiver === 'machine' || checker.getSignaturesOfType(type, SignatureKind.Call).length > 0
      })
      .map(({ name }) => `${receiver}.${name}`)
  )
}

t.test('each method of the covered types has either rows or an exemption', async t => {
  const api = new PublicApi()
  t.teardown(() => api.close())
  const withRows = new Set(rows.map(({ name }) => name.split(',')[0]!))
  t.strictSame([...withRows, ...Object.values(exemptions).flat()].toSorted(), publicMethods(api).toSorted())
})

t.test('no two rows have the same name', async t => {
  const names = rows.map(({ name }) => name)
  t.strictSame(names, [...new Set(names)])
})

t.test('each exception names rows of the table, and the manual states it', async t => {
  for (const { rows: names, manual } of exceptions) {
    const [page, words] = manual
    const strangers = names.filter(name => !rows.some(row => row.name === name))
    t.strictSame(strangers, [])
    t.ok(readFileSync(join(root, page), 'utf8').replaceAll(/\s+/g, ' ').includes(words), `${page} says: ${words}`)
  }
})
