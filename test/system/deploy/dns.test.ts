// Nodes that find each other through CoreDNS and the resolv.conf of a Kubernetes pod, in a network of their own.
import { type ChildProcessWithoutNullStreams, execFile, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { type Test, t } from 'tap'
import { builtProgram } from '../../helpers/cluster/built-program.ts'
import { noContainers } from '../../helpers/deploy/containers.ts'

const skip =
  noContainers ||
  (process.getuid?.() !== 0 && 'this test mounts a resolv.conf') ||
  (spawnSync('coredns', ['-version']).status !== 0 && 'CoreDNS is not installed')

class Program {
  out = ''
  readonly child: ChildProcessWithoutNullStreams
  readonly closed: Promise<unknown[]>

  constructor(t: Test, cwd: string, command: string, args: readonly string[]) {
    this.child = spawn('setpriv', ['--pdeathsig', 'KILL', command, ...args], { cwd })
    this.closed = once(this.child, 'close')
    for (const stream of [this.child.stdout, this.child.stderr]) stream.on('data', data => (this.out += data))
    t.teardown(() => this.stop('SIGKILL'))
  }

  async printed(text: string): Promise<void> {
    while (!this.out.includes(text)) {
      const hasEnded = await Promise.race([once(this.child.stdout, 'data').then(() => false), this.closed])
      if (hasEnded) throw new Error(`the program has ended without '${text}': ${this.out}`)
    }
  }

  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<unknown> {
    this.child.kill(signal)
    return (await this.closed)[0]
  }
}

async function startNetwork(t: Test) {
  const directory = t.testdir({
    Corefile: '.:53 {\n bind 127.0.0.1\n file zone . {\n reload 200ms\n }\n}\n',
    'resolv.conf': 'nameserver 127.0.0.1\nsearch default.svc.cluster.test svc.cluster.test\noptions ndots:5\n',
    secret: 'the secret of these nodes'
  })
  chmodSync(join(directory, 'secret'), 0o600)
  let serial = 0
  /** The service `shop` has these pods, with the SRV records that a web port and kube-dns give it. */
  const publish = (...pods: number[]): void => {
    const records = pods.flatMap(pod => [
      `shop A 127.0.1.${pod}`,
      ...[0, 3000].map(port => `shop SRV 0 1 ${port} f3a${pod}.shop`)
    ])
    const head = ['$TTL 1', `. SOA ns.test. admin.test. ${++serial} 1 1 1 1`, '$ORIGIN default.svc.cluster.test.']
    writeFileSync(join(directory, 'next'), `${[...head, ...records].join('\n')}\n`)
    renameSync(join(directory, 'next'), join(directory, 'zone'))
  }
  publish()
  const script = 'ip link set lo up; mount --bind resolv.conf /etc/resolv.conf; exec coredns'
  const server = new Program(t, directory, 'unshare', ['--net', '--mount', 'sh', '-ec', script])
  await server.printed('CoreDNS-')
  const inside = ['--target', String(server.child.pid), '--net', '--mount', `--wd=${directory}`, process.execPath]
  const common = ['--cluster=dns:shop', '--peer-secret-file=secret', '--ballast=0']
  const start = (pod: number, data = `pod-${pod}`): Program =>
    new Program(t, directory, 'nsenter', [
      ...inside,
      builtProgram,
      'start',
      `--listen=127.0.1.${pod}:7001`,
      `--data-dir=${data}`,
      ...common
    ])
  const get = async (pod: number, path: string) => {
    const ask = `fetch('http://127.0.1.${pod}:7001${path}').then(async answer => console.log(JSON.stringify({ code: answer.status, ...await answer.json() })))`
    return JSON.parse((await promisify(execFile)('nsenter', [...inside, '-e', ask])).stdout)
  }
  return { publish, start, get }
}

t.test('nodes wait for their records, join without one, swap addresses and reuse one', { skip }, async t => {
  const { publish, start, get } = await startNetwork(t)
  const allReady = (nodes: Program[]) => Promise.all(nodes.map(node => node.printed('"event":"ready"')))
  const first = [start(1), start(2), start(3)]
  const stopped = start(9)
  await Promise.all([first[0]!, stopped].map(node => node.printed('waiting for DNS to list this node under shop')))
  t.same(await get(1, '/livez'), { code: 200, live: true })
  t.match(await get(1, '/readyz'), { code: 503, reasons: [/waiting for DNS/] })
  t.equal(await stopped.stop(), 0, 'a node that waits stops in order')

  publish(1, 2, 3)
  await allReady(first)
  const { clusterId } = await get(1, '/status')
  t.same(await Promise.all(first.map(node => node.stop())), [0, 0, 0])

  // Two nodes swap their addresses, and the third one leaves its address to a new node that DNS does not list.
  publish(1, 2, 4)
  await allReady([start(2, 'pod-1'), start(1, 'pod-2'), start(4, 'pod-3')])
  await allReady([start(3, 'new')])
  const status = await get(3, '/status')
  t.match(status, { clusterId, id: /^127-0-1-3-[0-9a-f]{4}$/ })
  t.same(Object.fromEntries(status.members.map(({ id, address }: Record<string, string>) => [id, address])), {
    '127-0-1-1': '127.0.1.2:7001',
    '127-0-1-2': '127.0.1.1:7001',
    '127-0-1-3': '127.0.1.4:7001',
    [status.id]: '127.0.1.3:7001'
  })
})
