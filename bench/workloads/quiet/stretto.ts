// The quiet application with an embedded node of stretto, and its lots in a collection.
import { type EmbeddedSettings, embedStore } from '../../systems/embedded.ts'
import type { Application, Lot, Session } from './application.ts'

export async function openStretto(settings: EmbeddedSettings): Promise<Application> {
  const { store, createCollection } = await embedStore({
    ...settings,
    options: { ...settings.options, timeout: '60s' }
  })
  const lots = createCollection<Lot>(store.db, 'lots/', 'json', { indexes: { price: ['-price'] } })
  const byPrice = lots.by['price']!
  const sessions = store.db.sub<Session>('sessions/', 'json')
  // A query waits until the index is ready.
  await byPrice.count({})
  return {
    isBesideLeader: async () => store.status().role === 'leader',
    insert: added =>
      lots.transact(tx => {
        for (const lot of added) tx.put(lot.id, lot)
      }),
    get: async id => (await lots.get(id))?.value,
    put: (id, session) => sessions.put(id, session),
    transact: (id, change) => lots.transact(async tx => tx.put(id, change((await tx.get(id))!.value))),
    page: async limit => (await byPrice.page({ limit })).entries.map(({ value }) => value)
  }
}
