// Starts the systems of the workload `transfer`: three servers, and a process with the callers in a further zone.
import type { RemoteObject } from '../../runner/remote-object.ts'
import type { Fixture, Starter, System, WorkloadSettings } from '../../runner/workload.ts'
import { embeddedStarter } from '../../systems/embedded.ts'
import { describeBuild, loadBuiltEntry, requireCurrentBuild } from '../../systems/packages.ts'
import { postgresStarter } from '../../systems/postgres.ts'
import type { BankLoad } from './callers.ts'
import type { BankAddress, BankMachine, TransferInstance } from './instance.ts'
import { auditSchema, bankSchema } from './postgres.ts'

export interface BankSystem extends System {
  readonly callers: RemoteObject<TransferInstance>
}

interface BankServers extends System {
  readonly address: BankAddress
  readonly serverPids: readonly number[]
}

/** The systems that use stretto without `defineMachine`. */
const alternatives: Readonly<Record<string, readonly [kind: BankMachine, text: string]>> = {
  transact: ['key-value', 'transact'],
  put: ['key-value', 'put'],
  table: ['table', 'a TableMachine']
}

export function bankFixture(settings: WorkloadSettings, load: BankLoad): Fixture<BankSystem> {
  const starterOf = (system: string): Starter<BankSystem> => {
    const start = system === 'postgres' ? postgresServersStarter(load) : nodesStarter(system, settings, load)
    return async (testbed, zones) => {
      const { description, address, serverPids } = await start(testbed, zones)
      const callers = testbed.serve<TransferInstance>(settings.workload)
      await callers.call('open', address, load, serverPids)
      return { description, callers, pids: serverPids }
    }
  }
  return { name: `${settings.workload} ${JSON.stringify(load)}`, starterOf }
}

function postgresServersStarter({ keepsHistory }: BankLoad): Starter<BankServers> {
  const start = postgresStarter(keepsHistory ? `${bankSchema}; ${auditSchema}` : bankSchema, { prepares: true })
  return async (testbed, zones) => {
    const { description, serverPids, settings } = await start(testbed, zones)
    const address = settings.find(({ isBesidePrimary }) => !isBesidePrimary)!
    return { description, serverPids, address }
  }
}

function nodesStarter(system: string, { workload, builds }: WorkloadSettings, load: BankLoad): Starter<BankServers> {
  requireCurrentBuild(`the workload ${workload}`)
  const root = builds[system] ?? builds['stretto']!
  // This refuses a build from before `defineMachine`.
  loadBuiltEntry(root, './machine')
  const [kind, text] = alternatives[system] ?? ['defined', 'a defined machine']
  return async (testbed, zones) => {
    const { settings } = await embeddedStarter(root, false)(testbed, zones)
    const nodes = settings.map(() => testbed.serve<TransferInstance>(workload))
    await Promise.all(nodes.map((node, zone) => node.call('startNode', kind, settings[zone]!, load)))
    return {
      description: `${text}, on three nodes of ${describeBuild(root)}`,
      serverPids: nodes.map(({ pid }) => pid),
      address: { kind, root, endpoints: Object.values(settings[0]!.options.cluster!) }
    }
  }
}
