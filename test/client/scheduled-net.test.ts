// The test network in which fast-check orders the events passes the suite for networks.
import { t } from 'tap'
import { ScheduledNet } from '../helpers/client/scheduled-net.ts'
import { type NetRig, netSuite } from '../helpers/suites/net.ts'
import { schedulerOf } from '../helpers/time/any-order.ts'
import { Arrivals } from '../helpers/time/arbitrary-event-order.ts'

async function rig(): Promise<NetRig> {
  const arrivals = new Arrivals(schedulerOf(1), 100)
  const net = new ScheduledNet(arrivals)
  return {
    listening: net,
    dialling: net,
    listenAt: 'server:7000/v1',
    dialAt: port => `server:${port}/v1`,
    freeze: () => net.freeze(1000),
    thaw: () => net.thaw(),
    until: condition => arrivals.until(condition, 60_000),
    end: async () => {}
  }
}

netSuite(t, 'ScheduledNet', rig)
