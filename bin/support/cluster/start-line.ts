// The command that starts a node whose data directory another command has made.

import { inspect } from 'node:util'
import { isLoopback, parseAddress } from '../../../lib/options/address.ts'
import type { CommandOwner } from '../../../lib/protocol/record.ts'
import { formatText, printLine, shellWord } from '../output/print.ts'

export interface CreatedMember {
  readonly machine: CommandOwner
  readonly id: string
  readonly directory: string
  readonly members: readonly { readonly id: string; readonly address: string }[]
}

/** Where other machines reach the cluster, the command has the options that `start` then asks for. */
export function printStartLine({ machine, id, directory, members }: CreatedMember, { pausesTasks = false } = {}): void {
  const list = members.map(member => `${member.id}=${member.address}`).join(',')
  const options = `id: '${id}', dataDir: ${inspect(directory)}, cluster: '${list}'`
  const start = `stretto start --id ${id} --data-dir ${shellWord(directory)} --cluster ${shellWord(list)}`
  if (machine === 'application') {
    const [pauseOption, pauseFlag] = pausesTasks ? [' pauseTasks: true,', ' --pause-tasks'] : ['', '']
    printLine(formatText(`start it in the application: startNode({ ${options}, machine,${pauseOption} ... })`))
    return printLine(formatText(`or, for a machine of defineMachine: ${start} --machine FILE${pauseFlag} ...`))
  }
  const isLocal = members.every(({ address }) => isLoopback(parseAddress(address).host))
  const tls = isLocal ? '' : ` --tls-cert ${id}.crt --tls-key ${id}.key --tls-ca ca.crt`
  printLine(formatText(`start it with: ${start}${tls}`))
  printLine(formatText(`or in an application: startStore({ ${options}, ... })`))
  if (isLocal) return
  printLine(formatText(`certificates: stretto certs --cluster ${shellWord(list)}`))
  printLine('without TLS, on a trusted network: --peer-secret-file FILE --insecure instead of the --tls options')
}
