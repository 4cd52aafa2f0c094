// The installed package can be debugged: its maps lead to the right lines of sources that it contains.
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { SourceMap, type SourceMapPayload, type SourceMapping } from 'node:module'
import { dirname, join } from 'node:path'
import { t } from 'tap'
import { FreshProject } from '../../helpers/package/fresh-project.ts'

const project = await FreshProject.create(t)
const dist = join(project.directory, 'node_modules/stretto/dist')
const read = (path: string): string => readFileSync(join(dist, path), 'utf8')
const files = readdirSync(dist, { recursive: true, encoding: 'utf8' })
  .filter(name => /\.[jt]s$/.test(name))
  .map(name => ({ name, code: read(name) }))
const mapped = files.flatMap(({ name, code }) => {
  const url = /^\/\/# sourceMappingURL=(.+)$/m.exec(code)?.[1]
  return url === undefined ? [] : { name, code, map: JSON.parse(read(join(dirname(name), url))) as SourceMapPayload }
})

t.test('all code of stretto has a map, apart from the benchmarks', async t => {
  const own = files.filter(({ code }) => /^\/\/ (lib|bin)\//m.test(code) && !/^\/\/ bench\//m.test(code))
  t.ok(own.length > project.entries.length)
  t.strictSame(
    own.map(({ name }) => name).filter(name => !mapped.some(file => file.name === name)),
    []
  )
})

t.test('without the maps, the name of a file says what it contains', async t => {
  for (const source of ['raft/leader', 'node/requests/leader-execution', 'storage/lsm/tree', 'machine/run/executor'])
    t.match(files.find(({ code }) => code.includes(`\n// lib/${source}.ts\n`))?.name, source.split('/')[0], source)
})

t.test('each source of a map is in the package or in the map', async t => {
  const missing = mapped.flatMap(({ name, map }) =>
    map.sources.filter((source, at) => !map.sourcesContent?.[at] && !existsSync(join(dist, dirname(name), source)))
  )
  t.strictSame(missing, [])
})

t.test('each function of the library and the program leads to its declaration', async t => {
  const wrong: string[] = []
  let functions = 0
  for (const { name, code, map } of mapped.filter(file => /^(lib|bin).*\.js$/.test(file.name))) {
    const positions = new SourceMap(map)
    const sources = new Map(map.sources.map(source => [source, read(join(dirname(name), source)).split('\n')]))
    for (const [line, text] of code.split('\n').entries()) {
      const declaration = /^(?:async )?function\*? \w+/.exec(text)?.[0]
      if (declaration === undefined) continue
      functions++
      const { originalSource, originalLine } = positions.findEntry(line, 0) as SourceMapping
      if (!sources.get(originalSource)?.[originalLine]?.includes(declaration)) wrong.push(`${name}: ${declaration}`)
    }
  }
  t.strictSame(wrong, [])
  t.ok(functions > 1_000)
})

for (const condition of ['node', 'browser']) {
  t.test(`a stack trace of the client for ${condition} names the line that threw`, async t => {
    const program = `import { connect } from 'stretto'
      try { connect([], { noSuchOption: 1 }) } catch (error) { console.log(error.stack) }`
    const file = project.write('trace.mjs', program)
    const stack = await project.run('--enable-source-maps', `--conditions=${condition}`, file)
    const [, source, line] = /^ +at .*?\((.+\.ts):(\d+):\d+\)$/m.exec(stack)!
    t.match(readFileSync(source!, 'utf8').split('\n')[Number(line) - 1], 'new StrettoError(')
    t.notMatch(stack, dist)
  })
}
