// The long comparison with etcd: one line for each seed, and the shortest history that differs.
import { parseArgs } from 'node:util'
import { compareWithEtcd, etcdFile } from './differential.ts'

const usage = `npm run differential -- [options]
  --seed N        the first seed; by default a new one each time
  --seeds N       number of seeds (10)
  --requests N    for each seed (10000)`

const { values } = parseArgs({
  options: {
    seed: { type: 'string', default: String(Date.now() % 2 ** 31) },
    seeds: { type: 'string', default: '10' },
    requests: { type: 'string', default: '10000' },
    help: { type: 'boolean', default: false }
  }
})

async function run(): Promise<void> {
  const first = Number(values.seed)
  for (let seed = first; seed < first + Number(values.seeds); seed++) {
    const startedAt = performance.now()
    try {
      await compareWithEtcd(seed, Number(values.requests))
      const seconds = Math.round((performance.now() - startedAt) / 1_000)
      process.stdout.write(`seed ${seed}: ${values.requests} requests without a difference, ${seconds} s\n`)
    } catch (error) {
      process.exitCode = 1
      const { cause, message } = error as Error
      process.stdout.write(`seed ${seed}: a difference\n${cause instanceof Error ? cause.message : message}\n`)
    }
  }
}

if (values.help) process.stdout.write(`${usage}\n`)
else if (etcdFile === null) {
  process.stderr.write('etcd is not installed: install the Debian package etcd-server\n')
  process.exitCode = 1
} else await run()
