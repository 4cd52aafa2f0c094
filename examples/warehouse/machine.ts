// A shop whose orders `mirror.ts` copies into PostgreSQL.
//
//   NODE_OPTIONS='--import tsx' npx stretto cluster --machine examples/warehouse/machine.ts
import { defineMachine, table } from 'stretto/machine'

export interface Order {
  status: 'placed' | 'paid'
  cents: number
}

const shop = defineMachine({
  history: '7d',
  state: { orders: table<Order, number>() },
  commands: {
    place({ state: { orders } }, { id, cents }: { id: number; cents: number }) {
      orders.set(id, { status: 'placed', cents })
    },
    pay({ state: { orders } }, id: number) {
      const order = orders.get(id)
      if (order !== undefined) orders.set(id, { ...order, status: 'paid' })
    },
    cancel: ({ state: { orders } }, id: number) => orders.delete(id)
  }
})

export default shop
