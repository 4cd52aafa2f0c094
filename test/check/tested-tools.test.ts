// Each runtime, package manager, bundler and framework that the manual names has a job that tries it.
import { readFileSync } from 'node:fs'
import { t } from 'tap'
import { visiblePathsUnder } from '../helpers/portable-paths.ts'
import { jobsOf } from '../tools/runner/suites.ts'

const root = new URL('../../', import.meta.url)
const textOf = (path: string): string => readFileSync(new URL(path, root), 'utf8')

/** No program can tell which words name a tool, so these are the tools that a page is likely to name. */
const knownTools = [
  'Node, Bun, Deno, Electron, workerd, Chromium, Firefox, Safari, TypeScript, tsx, ts-node, pm2, nodemon, npm, pnpm, Yarn',
  'esbuild, Rollup, Rolldown, webpack, Rspack, Turbopack, Vite, Parcel, Browserify, tsup, tsdown, ncc, Babel, SWC',
  'Express, Fastify, Hono, Koa, hapi, Elysia, NestJS, AdonisJS, Socket.IO, Next.js, Nuxt, Nitro, SvelteKit, React Router',
  'Remix, Astro, SolidStart, TanStack, tRPC, Angular, jest, ts-jest, vitest, mocha, jsdom, happy-dom, Sinon, Keyv',
  'MiniSearch, RBush, FlexSearch, Orama'
].flatMap(line => line.split(', '))

const rows = [...textOf('docs/reference/tested-tools.md').matchAll(/^\| ([^|]+) \| [^|]+ \| `([^`]+)` \|$/gm)].map(
  ([, tools, job]) => ({ tools: tools!.split(', '), job: job! })
)

function names(text: string, tool: string, flags = ''): boolean {
  return new RegExp(`\\b${tool.replaceAll('.', '\\.')}\\b`, flags).test(text)
}

t.test('the table of tested tools has every tool that the manual names', async t => {
  const pages = visiblePathsUnder(new URL('docs', root))
    .filter(name => name.endsWith('.md') && !name.startsWith('internals'))
    .map(name => `docs/${name}`)
  const manual = ['README.md', 'examples/README.md', ...pages].map(textOf).join('\n')
  t.same(rows.flatMap(({ tools }) => tools).toSorted(), knownTools.filter(tool => names(manual, tool)).toSorted())
})

t.test('continuous integration runs the job of each row, and the job names its tools', async t => {
  const jobs = [...jobsOf({ ci: true, all: true }), ...textOf('.ci/documents').split('\n')]
  for (const { tools, job } of rows) {
    t.ok(jobs.includes(job), `${job} is a job`)
    const source = textOf(job.split(' ').find(word => word.includes('/'))!)
    for (const tool of tools) t.ok(names(source, tool, 'i'), `${job} names ${tool}`)
  }
})
