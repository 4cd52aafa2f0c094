// A version names one set of formats: whoever changes a format after a release also raises the version.
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { t } from 'tap'
import { packageVersion } from '../../../lib/node/package-version.ts'
import { lastRelease } from './released-program.ts'

const root = new URL('../../..', import.meta.url)
const git = (...args: string[]): string => execFileSync('git', args, { cwd: root, encoding: 'utf8' })

/** The numbers of the formats, the golden files and the documented versions, in a commit or else in the work tree. */
function formatsIn(...commit: string[]): string[] {
  const numbers = String.raw`const (\w*[fF]ormat(Max)?|kvVersionMax|protocolRange|clientProtocol)\b[^=]* = [0-9[]`
  const lines = [
    git('grep', '-hE', numbers, ...commit, '--', 'lib'),
    git('grep', '-h', '', ...commit, '--', 'test/*/golden/*'),
    git(
      'grep',
      '-hE',
      String.raw`\| (version [0-9.]+|.[0-9a-f]{7,8}.) \|$`,
      ...commit,
      '--',
      'docs/internals/disk-format.md'
    )
  ]
  return lines.join('').replaceAll('export ', '').split('\n').toSorted()
}

t.test('the formats are those of the last release, or the version is another one', async t => {
  const { version } = JSON.parse(git('show', `${lastRelease}:package.json`))
  const [released, present] = [formatsIn(lastRelease), formatsIn()]
  t.ok(released.includes('const kvVersionMax = 6'), 'the search finds the formats')
  if (version === packageVersion) return t.same(present, released, `raise the version: ${version} is released`)
  t.equal(packageVersion.localeCompare(version, 'en', { numeric: true }), 1, `the version is above ${version}`)
})

t.test('the changelog has a section for the last release, which names its commit', async t => {
  t.match(readFileSync(new URL('CHANGELOG.md', root), 'utf8'), `\`${lastRelease.slice(0, 8)}\``)
})
