// The Kubernetes manifests fit the schema of their kinds, which the package `kubernetes-types` has as types.
import { execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { t } from 'tap'
import { parseAllDocuments } from 'yaml'

const run = promisify(execFile)
const root = fileURLToPath(new URL('../../..', import.meta.url))

interface Manifest {
  readonly apiVersion: string
  readonly kind: string
}

/** What the compiler has to say about the manifests. */
async function errorsIn(manifests: readonly Manifest[], directory: string): Promise<string> {
  const file = join(directory, 'manifests.ts')
  const lines = manifests.map((manifest, at) => {
    const group = manifest.apiVersion.includes('/')
      ? manifest.apiVersion.replace('.k8s.io', '')
      : `core/${manifest.apiVersion}`
    return `export const ${manifest.kind}${at}: import('kubernetes-types/${group}').${manifest.kind} = ${JSON.stringify(manifest)}`
  })
  writeFileSync(file, lines.join('\n'))
  const args = ['--noEmit', '--strict', '--ignoreConfig', '--module', 'preserve', '--types', '', file]
  return run(join(root, 'node_modules/.bin/tsc'), args).then(
    () => '',
    ({ stdout }: { stdout: string }) => stdout
  )
}

t.test('each manifest has only known fields, of the right types', async t => {
  const read = (name: string): Manifest[] => {
    const text = readFileSync(join(root, 'deploy/kubernetes', name), 'utf8')
    return parseAllDocuments(text).map(document => document.toJS() as Manifest)
  }
  const manifests = read('stretto.yaml')
  const withoutVolumes = read('deployment.yaml')
  const kinds = (all: readonly Manifest[]): Set<string> => new Set(all.map(({ kind }) => kind))
  t.strictSame(kinds(manifests), new Set(['Service', 'NetworkPolicy', 'PodDisruptionBudget', 'StatefulSet']))
  t.strictSame(kinds(withoutVolumes), new Set(['Service', 'NetworkPolicy', 'PodDisruptionBudget', 'Deployment']))
  t.equal(await errorsIn([...manifests, ...withoutVolumes], t.testdir({})), '')
  const misspelt = { ...manifests[0]!, spec: { clusterIp: 'None' } }
  t.match(await errorsIn([misspelt], t.testdir({})), /'"?clusterIp"?' does not exist in type 'ServiceSpec'/)
})
