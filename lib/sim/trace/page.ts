// Formats a trace as one self-contained HTML file: a space-time diagram and a list of all events.
import { createHash } from 'node:crypto'
import type { Recording } from './events.ts'
import { readPageScript } from './page-script.ts'
import { traceStyle } from './page-style.ts'
import { timeText } from './view/event-list.ts'
import { packRecording } from './view/packing.ts'

export interface TraceSummary {
  readonly seed: number
  readonly digest: string
  /** The command that repeats the run. */
  readonly command: string
  readonly violation: { readonly invariant: string; readonly message: string } | null
  /** Options and figures of the run, in display order. */
  readonly facts: readonly (readonly [name: string, value: string])[]
}

/** The HTML file. All text of the trace and the summary is escaped. */
export function tracePage(recording: Recording, summary: TraceSummary): string {
  const data = scriptSafe(JSON.stringify(packRecording(recording)))
  const script = readPageScript()
  return `<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta http-equiv="Content-Security-Policy" content="${policyOf(script)}">
<meta name="viewport" content="width=device-width, initial-scale=1"><title>${escaped(titleOf(summary))}</title>
<link rel="icon" href="data:,"><style>${traceStyle}</style></head><body>
${header(recording, summary)}${body}
<script type="application/json" id="recording">${data}</script>
<script>${script}</script></body></html>
`
}

/** Describes the events that a recording omits; empty if it is complete. */
export function leftOutLines({ leftOut }: Recording): string[] {
  return leftOut.map(({ what, kept, leftOut, edge }) => {
    return `${what}: the last ${count(kept)} are kept, ${count(leftOut)} before ${timeText(edge)} ms are left out`
  })
}

function count(value: number): string {
  return value.toLocaleString('en')
}

function titleOf({ seed, violation }: TraceSummary): string {
  return `seed ${seed}${violation === null ? '' : `: ${violation.invariant}`} · stretto`
}

function header(recording: Recording, { seed, digest, command, violation, facts }: TraceSummary): string {
  const badge =
    violation === null ? '<span class="badge good">nothing broken</span>' : '<span class="badge bad">broken</span>'
  const verdict =
    violation === null ? '' : `<p class="bad"><b>${escaped(violation.invariant)}</b> ${escaped(violation.message)}</p>`
  const shown = [['digest', digest] as const, ...facts]
  const rows = shown.map(([name, value]) => `<div><dt>${escaped(name)}</dt><dd>${escaped(value)}</dd></div>`)
  const notices = leftOutLines(recording).map(line => `<p class="notice">${escaped(line)}.</p>`)
  return `<header><h1>Seed ${escaped(String(seed))}</h1>${badge}<dl class="facts">${rows.join('')}</dl>${verdict}
<p><span class="quiet">replay:</span> <code>${escaped(command)}</code></p>${notices.join('')}</header>`
}

const body = `
<div class="tools" role="toolbar" aria-label="View">
<div><button type="button" id="earlier" aria-label="earlier">&larr;</button><button type="button" id="later" aria-label="later">&rarr;</button>
<button type="button" id="zoom-in" aria-label="zoom in">+</button><button type="button" id="zoom-out" aria-label="zoom out">&minus;</button>
<button type="button" id="all">whole run</button><button type="button" id="to-violation" class="bad">violation</button></div>
<div id="kinds"></div><div id="nodes"></div>
<details><summary>keys</summary><p>Wheel: zoom; with shift: move. Drag: move. Click: keep. <kbd>&larr; &rarr;</kbd> move,
<kbd>+ &minus;</kbd> zoom, <kbd>0</kbd> whole run, <kbd>&uarr; &darr;</kbd> event before and next, <kbd>v</kbd> violation,
<kbd>/</kbd> search, <kbd>Esc</kbd> clear selection.</p></details></div>
<main><section class="card" aria-label="Diagram"><div class="map"><canvas id="map" aria-hidden="true"></canvas></div>
<div id="scroll"><div id="frame"><canvas id="stage" aria-hidden="true"></canvas>
<canvas id="overlay" tabindex="0" role="img" aria-label="Messages between the nodes over time; the list holds the same as text"></canvas>
</div></div></section>
<section class="card" aria-label="Events"><div class="seek"><input id="search" type="search" placeholder="search: n2 append @3"
aria-label="search in the events" autocomplete="off" spellcheck="false"><span id="found" role="status"></span></div>
<div id="list" tabindex="0" role="region" aria-label="All events in order"><div id="space"></div><div id="rows"></div></div>
<div id="detail" aria-live="polite"></div></section></main>
<div id="tip" role="tooltip" hidden></div>
<noscript><p>The diagram needs JavaScript.</p></noscript>`

function policyOf(script: string): string {
  const own = `style-src '${hashOf(traceStyle)}'; script-src '${hashOf(script)}'`
  return `default-src 'none'; ${own}; img-src data:; base-uri 'none'; form-action 'none'`
}

function hashOf(text: string): string {
  return `sha256-${createHash('sha256').update(text).digest('base64')}`
}

/** Escapes JSON so that it cannot end the surrounding script element. */
function scriptSafe(json: string): string {
  return json.replaceAll('<', '\\u003c')
}

function escaped(text: string): string {
  const names: Record<string, string> = { '&': '&amp;', '<': '&lt;', '>': '&gt;', '"': '&quot;', "'": '&#39;' }
  return text.replaceAll(/[&<>"']/g, character => names[character]!)
}
