// The types of the two functions in an entry of `classes` follow from its class. `npm run check` fails if they do not.
import { t } from 'tap'
import { jsonMachine } from '../../../lib/machine/json-machine.ts'

class Money {
  readonly #cents: number
  private constructor(cents: number) {
    this.#cents = cents
  }
  static of(cents: number): Money {
    return new Money(cents)
  }
  get cents(): number {
    return this.#cents
  }
}

class Order {
  readonly total = Money.of(5)
  readonly page = new URL('https://example.com/')
}

class Shop {
  orders = [new Order()]
  apply(): void {}
  query(): Order[] {
    return this.orders
  }
}

class LoadingShop extends Shop {
  load(): void {}
}

void t.test('each entry gets the instances of its own class', async t => {
  const shop = new Shop()
  const wrapper = jsonMachine(shop, {
    classes: {
      Order,
      Money: { type: Money, save: money => money.cents, load: cents => Money.of(cents) },
      URL: { type: URL, save: url => url.href, load: href => new URL(href) }
    }
  })
  wrapper.load(wrapper.save())
  t.strictSame([shop.orders[0]!.total.cents, shop.orders[0]!.page.host], [5, 'example.com'])
})

/** Nothing calls this function. */
export function mistakes(): void {
  const [type, save, load] = [Money, (money: Money) => money.cents, (cents: number) => Money.of(cents)]
  const classes = { Order, Money: { type, save, load } }
  jsonMachine(new Shop(), { classes })
  // @ts-expect-error The class has no such field.
  jsonMachine(new Shop(), { classes: { Money: { type, save: money => money.cent, load } } })
  // @ts-expect-error `save` takes another class.
  jsonMachine(new Shop(), { classes: { Money: { type, save: (order: Order) => order.total, load } } })
  // @ts-expect-error `save` returns nothing.
  jsonMachine(new Shop(), { classes: { Money: { type, save: money => void money.cents, load } } })
  // @ts-expect-error `load` is missing.
  jsonMachine(new Shop(), { classes: { Money: { type, save } } })
  // @ts-expect-error `load` returns no instance, and the machine has no `load` that could convert the result.
  jsonMachine(new Shop(), { classes: { Money: { type, save, load: (cents: number) => cents } } })
  jsonMachine(new LoadingShop(), { classes: { Money: { type, save, load: (cents: number) => cents } } })
  // @ts-expect-error An instance is no class.
  jsonMachine(new Shop(), { classes: { Order: new Order() } })
}
