// Puts the chunks that the library always loads together into one file.
//
// Every command of the program needs another part of the library, so the bundler cuts the shared code into more than a
// hundred chunks. Finding and reading them took a sixth of the start of a store. A pack holds each of its chunks as a
// function that runs when it is first required, so a command still runs only the code that it needs.
import { basename } from 'node:path'

const chunkPattern = /require\("([./\w]*\/)(chunk-\w+)\.js"\)/g

/**
 * @param files - The code of all built files, by path.
 * @param outputs - What the bundler reports of these files.
 * @param entries - The paths of the files with which the library starts.
 * @returns the same files, with packs instead of chunks
 */
export function packChunks(files, outputs, entries) {
  const packs = groupChunks(outputs, entries).map((paths, at) => ({ name: `pack-${at}.js`, paths }))
  const packOf = new Map(packs.flatMap(({ name, paths }) => paths.map(path => [basename(path, '.js'), name])))
  const linked = code =>
    code.replace(chunkPattern, (call, directory, chunk) =>
      packOf.has(chunk) ? `require("${directory}${packOf.get(chunk)}")("${chunk}")` : call
    )
  const result = new Map([...files].map(([path, code]) => [path, linked(code)]))
  for (const { name, paths } of packs) {
    // The parentheses make V8 compile a function immediately, instead of parsing it twice.
    const chunks = paths.map(path => `"${basename(path, '.js')}": (function (module) {\n${result.get(path)}})`)
    for (const path of paths) result.delete(path)
    // Rollup warns about a file that requires itself.
    result.set(`dist/lib/${name}`, packCode(chunks).replaceAll(`require("./${name}")`, 'requireChunk'))
  }
  return result
}

/** Chunks belong together if the same entries load them. What the library imports on demand counts as an entry. */
function groupChunks(outputs, entries) {
  const loaders = new Map()
  const roots = new Set(entries)
  for (const root of roots) {
    const loaded = new Set([root])
    for (const path of loaded) {
      loaders.set(path, `${loaders.get(path) ?? ''} ${root}`)
      for (const { path: next, kind, external } of outputs[path].imports) {
        if (!external) (kind === 'dynamic-import' ? roots : loaded).add(next)
      }
    }
  }
  const groups = new Map()
  for (const [path, key] of loaders) {
    if (basename(path).startsWith('chunk-')) groups.set(key, [...(groups.get(key) ?? []), path])
  }
  return [...groups.values()].filter(paths => paths.length > 1)
}

/** Like `require`, it runs a chunk again after that has thrown. */
function packCode(chunks) {
  return `"use strict";
const chunks = {\n${chunks.join(',\n')}\n}, loaded = {};
function requireChunk(name) {
  if (loaded[name] === undefined) {
    const chunk = { exports: {} };
    chunks[name](chunk);
    loaded[name] = chunk.exports;
  }
  return loaded[name];
}
module.exports = requireChunk;
`
}
