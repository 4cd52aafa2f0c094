// The files of uPlot, which a report contains. The build inserts them; a source tree reads them.
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'

export function readUPlotFile(name: 'uPlot.iife.min.js' | 'uPlot.min.css'): string {
  return readFileSync(join(dirname(createRequire(import.meta.url).resolve('uplot')), name), 'utf8')
}
