// The same random requests to etcd and to a node get the same responses.
import { t } from 'tap'
import { freshSeeds } from '../helpers/seeds.ts'
import { compareWithEtcd, etcdFile } from './differential.ts'

const requests = 300
// Each request waits for both servers, which takes long on a busy machine.
const skip = etcdFile === null && 'etcd is not installed: Debian has it as etcd-server'

t.test('a node answers requests like etcd', { skip }, async t => {
  const seed = Number(process.env['DIFFERENTIAL_SEED'] ?? freshSeeds(1)[0])
  t.comment(`seed ${seed}`)
  await compareWithEtcd(seed, requests)
  t.pass(`${requests} requests without a difference`)
})
