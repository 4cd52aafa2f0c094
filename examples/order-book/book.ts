// An order book for one kind of share. It is ordinary code, and uses nothing of stretto.

export type Side = 'buy' | 'sell'

export interface NewOrder {
  readonly trader: string
  readonly side: Side
  /** The worst price for one share that the trader accepts, in cents. */
  readonly price: bigint
  readonly quantity: bigint
}

export interface Order extends NewOrder {
  readonly id: string
  readonly placedAt: Date
  /** The part of the quantity that has not been traded yet. */
  open: bigint
}

export interface Trade {
  readonly buyer: string
  readonly seller: string
  readonly price: bigint
  readonly quantity: bigint
  readonly at: Date
}

export interface Holdings {
  cents: bigint
  shares: bigint
}

export type RejectionCode = 'NOT_POSITIVE' | 'NOT_COVERED' | 'UNKNOWN_ORDER'

/** The book throws it before it changes anything. */
export class Rejection extends Error {
  readonly code: RejectionCode
  readonly details: object

  constructor(code: RejectionCode, details: object) {
    super(code)
    this.code = code
    this.details = details
  }
}

/** Matches orders by price, and then by time. An open order holds what it may cost, so a trade cannot fail. */
export class OrderBook {
  readonly accounts = new Map<string, Holdings>()
  readonly orders = new Map<string, Order>()
  /** The same objects as in `orders`, with the best one first. */
  readonly queues: Record<Side, Order[]> = { buy: [], sell: [] }

  deposit(trader: string, { cents, shares }: Holdings): Holdings {
    if (cents < 0n || shares < 0n) throw new Rejection('NOT_POSITIVE', { cents, shares })
    return this.#credit(trader, { cents, shares })
  }

  place(request: NewOrder, id: string, placedAt: Date): Trade[] {
    const { trader, price, quantity } = request
    if (price <= 0n || quantity <= 0n) throw new Rejection('NOT_POSITIVE', { price, quantity })
    const order = { ...request, id, placedAt, open: quantity }
    const needed = heldBy(order)
    const { cents = 0n, shares = 0n } = this.accounts.get(trader) ?? {}
    if (cents < needed.cents) throw new Rejection('NOT_COVERED', { missingCents: needed.cents - cents })
    if (shares < needed.shares) throw new Rejection('NOT_COVERED', { missingShares: needed.shares - shares })
    this.#credit(trader, { cents: -needed.cents, shares: -needed.shares })
    const trades = this.#match(order)
    if (order.open > 0n) this.#add(order)
    return trades
  }

  cancel(id: string): Order {
    const order = this.orders.get(id)
    if (order === undefined) throw new Rejection('UNKNOWN_ORDER', { id })
    this.#remove(order)
    this.#credit(order.trader, heldBy(order))
    return order
  }

  /** Everything that traders own, including what their open orders hold. Only a deposit changes it. */
  total(): Holdings {
    const all = [...this.accounts.values(), ...Array.from(this.orders.values(), heldBy)]
    return {
      cents: all.reduce((sum, { cents }) => sum + cents, 0n),
      shares: all.reduce((sum, { shares }) => sum + shares, 0n)
    }
  }

  #match(order: Order): Trade[] {
    const others = this.queues[order.side === 'buy' ? 'sell' : 'buy']
    const trades: Trade[] = []
    for (let best = others[0]; best !== undefined && order.open > 0n; best = others[0]) {
      const [buy, sell] = order.side === 'buy' ? [order, best] : [best, order]
      if (buy.price < sell.price) break
      const { price } = best
      const quantity = order.open < best.open ? order.open : best.open
      // The buyer's order has held its own price, which may be higher.
      this.#credit(buy.trader, { cents: (buy.price - price) * quantity, shares: quantity })
      this.#credit(sell.trader, { cents: price * quantity, shares: 0n })
      order.open -= quantity
      best.open -= quantity
      if (best.open === 0n) this.#remove(best)
      trades.push({ buyer: buy.trader, seller: sell.trader, price, quantity, at: order.placedAt })
    }
    return trades
  }

  #add(order: Order): void {
    const queue = this.queues[order.side]
    const isWorse = ({ price }: Order): boolean => (order.side === 'buy' ? price < order.price : price > order.price)
    const position = queue.findIndex(isWorse)
    queue.splice(position < 0 ? queue.length : position, 0, order)
    this.orders.set(order.id, order)
  }

  #remove(order: Order): void {
    const queue = this.queues[order.side]
    queue.splice(queue.indexOf(order), 1)
    this.orders.delete(order.id)
  }

  #credit(trader: string, { cents, shares }: Holdings): Holdings {
    const account = this.accounts.get(trader) ?? { cents: 0n, shares: 0n }
    account.cents += cents
    account.shares += shares
    this.accounts.set(trader, account)
    return account
  }
}

function heldBy({ side, price, open }: Order): Holdings {
  return side === 'buy' ? { cents: price * open, shares: 0n } : { cents: 0n, shares: open }
}
