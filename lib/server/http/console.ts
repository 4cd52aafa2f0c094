// Serves the console: the page at `/` and its files, which the build creates from lib/console.
import type { IncomingMessage, ServerResponse } from 'node:http'
import { gzipSync } from 'node:zlib'
import { type ConsoleFile, readConsoleFile } from './console-files.ts'

const page = `<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<title>stretto</title><link rel="icon" href="data:,"><link rel="stylesheet" href="/console/style.css">
<script type="module" src="/console/console.js"></script></head>
<body><noscript>The console needs JavaScript. <a href="/status">/status</a> has the state of this node as JSON.</noscript></body></html>
`

/** Only the page's own files; and connections to all nodes, whose addresses it learns from the cluster. */
const policy = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  'connect-src http: https: ws: wss:',
  'img-src data:',
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'"
].join('; ')

const types: Readonly<Record<string, string>> = {
  '/console/console.js': 'text/javascript; charset=utf-8',
  '/console/style.css': 'text/css; charset=utf-8'
}

interface Content {
  readonly plain: Buffer
  readonly compressed: Buffer
}

/** The files that have been requested. */
const contents = new Map<string, Content>()

/** Serves the page or one of its files. None of them contains data of the cluster. */
export function serveConsole({ method, url = '/', headers }: IncomingMessage, response: ServerResponse): void {
  const path = url.replace(/\?.*$/, '')
  response.setHeader('content-security-policy', policy)
  response.setHeader('content-type', types[path] ?? 'text/html; charset=utf-8')
  const { plain, compressed } = contentOf(path)
  const isCompressed = /\bgzip\b/.test(String(headers['accept-encoding']))
  if (isCompressed) response.setHeader('content-encoding', 'gzip')
  const body = isCompressed ? compressed : plain
  response.setHeader('content-length', body.length)
  response.end(method === 'HEAD' ? undefined : body)
}

function contentOf(path: string): Content {
  let content = contents.get(path)
  if (content === undefined) {
    const plain = path === '/' ? Buffer.from(page) : readConsoleFile(path.slice('/console/'.length) as ConsoleFile)
    content = { plain, compressed: gzipSync(plain) }
    contents.set(path, content)
  }
  return content
}
