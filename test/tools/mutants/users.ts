// Bugs in users and roles: missing, premature and outdated permission checks.
import type { Mutant } from './mutant.ts'

const by = { scenario: 'requests/revoked-permission-applies-everywhere' } as const

export const users: readonly Mutant[] = [
  {
    name: 'skips-permission-checks-for-increments',
    invariant: 'IR1',
    also: [],
    patches: [
      {
        file: 'lib/state/kv/commands/command-table.ts',
        find: `    refusal: (rights, { key }) => keyRefusal(rights, key, true),
    execute: (command, number, execution) => execution.changeNumber`,
        replace: `    refusal: allowed,
    execute: (command, number, execution) => execution.changeNumber`
      }
    ],
    by
  },
  {
    name: 'checks-permissions-on-arrival-only',
    invariant: 'IR1',
    also: [],
    patches: [
      {
        file: 'lib/state/kv/commands/execute.ts',
        find: 'return auth.enabled ? auth.rightsOf(callerOf(block.bytes, at), time) : null',
        replace: 'return auth.enabled && callerOf(block.bytes, at) === null ? auth.rightsOf(null, time) : null'
      },
      {
        file: 'lib/server/clients/client-connection.ts',
        find: `    const { caller } = this.#login
`,
        replace: `    const { caller } = this.#login
    const users = this.#parts.users?.()
    if (frame[recordOffset.kind] === 1 && users?.enabled) {
      const rights = users.rightsOf(caller, 0)
      const state = { leases: { find: () => undefined }, indexes: { find: () => ({}), withId: () => undefined } } as never
      for (const command of readCommands(frame.subarray(76), frame[50]! * 256 + frame[51]!)) {
        const reason = commandRefusal(rights, command, state)
        if (reason !== null) return this.#refuse(number, new StrettoError('PERMISSION_DENIED', reason))
      }
    }
`
      },
      {
        file: 'lib/server/clients/client-connection.ts',
        find: "import { readWatchFrame } from '../../protocol/watch.ts'\n",
        replace: `import { readWatchFrame } from '../../protocol/watch.ts'
import { commandRefusal, readCommands } from '../../state/kv/commands/command-table.ts'
`
      }
    ],
    by
  },
  {
    name: 'keeps-a-watch-after-its-permission-is-revoked',
    invariant: 'IR2',
    also: [],
    patches: [
      {
        file: 'lib/state/kv/kv-machine.ts',
        find: '    this.#table.auth.onChange = () => this.#hub.endForbidden()\n',
        replace: ''
      }
    ],
    by
  }
]
