// Which node the console asks when nodes fail and return.
import { t } from 'tap'
import { AnyMember } from '../../../lib/console/session/any-member.ts'

t.test('the console gets an answer as long as the address of its page or any member answers', async t => {
  let members = ['n1', 'n2', 'n3'].map(address => ({ address }))
  let running: readonly string[] = []
  const asked: string[] = []
  const anyMember = new AnyMember(async <T>(_: string, address: string) => {
    asked.push(address)
    if (!running.includes(address)) throw new Error(`${address} is down`)
    return { id: address, members } as T
  }, 'page')
  const askWith = async (...addresses: string[]): Promise<string> => {
    running = addresses
    asked.length = 0
    return `${(await anyMember.status()).id} after ${asked.join()}`
  }
  await t.rejects(askWith('n1'), { message: 'page is down' })
  t.equal(await askWith('page', 'n3'), 'page after page')
  t.equal(await askWith('n3'), 'n3 after page,n1,n2,n3')
  t.equal(await askWith('page', 'n3'), 'n3 after n3', 'a dead node delays only one request')
  await t.rejects(askWith(), { message: 'n3 is down' })
  members = []
  t.equal(await askWith('page'), 'page after n3,page,n1,n2')
  t.equal(await askWith('n2'), 'n2 after page,n1,n2,n3', 'a starting node does not erase the known members')
})
