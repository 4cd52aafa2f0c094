// The quiet application with etcd, through the package `etcd3`. etcd has no indexes, so the application keeps one.
import type * as Etcd from 'etcd3'
import { findClient, loadPackage } from '../../systems/packages.ts'
import { type Application, inBatches, type Lot, priceMax } from './application.ts'

/** The default limit of etcd for one transaction. */
const operationsMax = 128
const indexPrefix = 'lots-by-price/'

export function openEtcd({ port }: { readonly port: number }): Application {
  const { Etcd3 } = loadPackage(findClient('etcd3')) as typeof Etcd
  const client = new Etcd3({ hosts: `127.0.0.1:${port}` })
  return {
    async isBesideLeader() {
      const { leader, header } = await client.maintenance.status()
      return leader === header.member_id
    },
    insert: lots => client.kv.txn({ success: lots.flatMap(putsOf) }),
    get: async id => (await client.kv.range({ key: lotKey(id) })).kvs.map(lotOf)[0],
    put: (id, session) => client.put(`sessions/${id}`).value(JSON.stringify(session)).exec(),
    async transact(id, change) {
      const key = lotKey(id)
      for (;;) {
        const entry = (await client.kv.range({ key })).kvs[0]!
        const old = lotOf(entry)
        const lot = change(old)
        // etcd refuses a transaction that deletes and puts the same key.
        const removal = lot.price === old.price ? [] : [{ request_delete_range: { key: indexKey(old) } }]
        const { succeeded } = await client.kv.txn({
          compare: [{ key, target: 'Mod', result: 'Equal', mod_revision: entry.mod_revision }],
          success: [...removal, ...putsOf(lot)]
        })
        if (succeeded) return
      }
    },
    async page(limit) {
      const { kvs, header } = await client.getAll().prefix(indexPrefix).limit(limit).exec()
      // This member has just answered at that revision, so it need not ask the leader again.
      const reads = kvs.map(({ value }) => ({
        request_range: { key: lotKey(value.toString()), revision: header.revision, serializable: true }
      }))
      const results = await Promise.all(inBatches(reads, operationsMax).map(success => client.kv.txn({ success })))
      return results.flatMap(({ responses }) => responses.flatMap(each => each.response_range.kvs.map(lotOf)))
    }
  }
}

function lotKey(id: string): Buffer {
  return Buffer.from(`lots/${id}`)
}

function indexKey({ id, price }: Lot): Buffer {
  return Buffer.from(`${indexPrefix}${String(priceMax - price).padStart(String(priceMax).length, '0')}/${id}`)
}

function lotOf({ value }: Etcd.IKeyValue): Lot {
  return JSON.parse(value.toString()) as Lot
}

function putsOf(lot: Lot): Etcd.IRequestOp[] {
  return [
    { request_put: { key: lotKey(lot.id), value: Buffer.from(JSON.stringify(lot)) } },
    { request_put: { key: indexKey(lot), value: Buffer.from(lot.id) } }
  ]
}
