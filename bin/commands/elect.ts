// `stretto elect NAME [VALUE]`: campaigns and leads until interrupted; without a value, watches the leader.
import type { Command } from 'commander'
import type { Client, Leader } from '../../lib/client/client.ts'
import { jsonOfBytes } from '../../lib/node/json-entry.ts'
import { reportOutages, untilReady } from '../support/cluster/until-ready.ts'
import {
  acquireOptionsOf,
  addHoldingOptions,
  type HoldingOptions,
  holdUntilInterrupted
} from '../support/locks/hold-lock.ts'
import { addClientOptions, useClient } from '../support/options/client-options.ts'
import { formatBytes, formatText, printResult } from '../support/output/print.ts'
import { interruption } from '../support/process/process-end.ts'

export function elect(command: Command): void {
  command
    .argument('<name>', 'name of the election')
    .argument(
      '[value]',
      'value that identifies this candidate; without it, print the current leader and each later one'
    )
  addHoldingOptions(command)
  addClientOptions(command)
  command.action(runElect)
}

async function runElect(name: string, value: string | undefined, options: HoldingOptions): Promise<void> {
  const interrupted = interruption()
  await useClient(options, async db => {
    reportOutages(db)
    if (value === undefined) return await observe(db, name, options, interrupted)
    if (options.wait === undefined || options.wait === true) await untilReady(db, { signal: interrupted })
    const content = Buffer.from(value)
    const held = await db.election(name).campaign(content, acquireOptionsOf(options, interrupted))
    try {
      show(name, { value: content, fencingToken: held.fencingToken }, options)
      await holdUntilInterrupted(held, interrupted)
    } finally {
      await held[Symbol.asyncDispose]()
    }
  })
}

async function observe(
  db: Client<Uint8Array>,
  name: string,
  options: HoldingOptions,
  signal: AbortSignal
): Promise<void> {
  await untilReady(db, { signal })
  for await (const leader of db.election(name).observe({ signal })) show(name, leader, options)
}

function show(name: string, leader: Leader<Uint8Array> | null, options: HoldingOptions): void {
  const found = leader === null ? { leader: null } : jsonOfBytes('leader', leader.value)
  const json = { name, ...found, ...(leader !== null && { fencingToken: leader.fencingToken }) }
  const text =
    leader === null ? 'no leader' : `leader ${formatBytes(leader.value)}, fencing token ${leader.fencingToken}`
  printResult(options, json, leader?.value ?? '', `'${formatText(name)}': ${text}`)
}
