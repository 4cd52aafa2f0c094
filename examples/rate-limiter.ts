// A rate limiter: limits the requests of each user per second, across all processes.
import { connect } from 'stretto'

const endpoints = (process.env['STRETTO_ENDPOINTS'] ?? '127.0.0.1:7001').split(',')
await using db = connect(endpoints)
const counts = db.namespace('rate/')

const requestsMax = 5
const windowMs = 1000

/** Returns whether the request is admitted. The counter of each time window expires by its ttl. */
async function admit(user: string, now = Date.now()): Promise<boolean> {
  const { value } = await counts.increment(`${user}/${Math.floor(now / windowMs)}`, 1, { ttl: 2 * windowMs })
  return value <= requestsMax
}

const now = Date.now()
const asked = await Promise.all(Array.from({ length: 8 }, () => admit('ada', now)))
console.log('admitted:', asked.filter(admitted => admitted).length, 'of', asked.length)
console.log('another user:', await admit('bob', now))
console.log('a second later:', await admit('ada', now + windowMs))
