// An application with the machine of reminders. Its argument has the options as JSON, and it reports to its parent.
import { type EmbeddedOptions, startNode } from 'stretto/node'
import { reminders } from './reminders.ts'

const node = await startNode({
  ...(JSON.parse(process.argv[2]!) as EmbeddedOptions),
  machine: reminders,
  effects: { mail: (key, { id }) => void process.send!({ key, id }) }
})
process.once('SIGTERM', () => void node.stop().then(() => process.exit(0)))
process.once('disconnect', () => process.exit(1))
await node.ready({ timeout: '4m' })
process.send!('ready')
