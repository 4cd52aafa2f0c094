// Starts a headless browser and opens pages in it.
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import http from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Test } from 'tap'
import { WebSocket } from 'ws'
import type { TlsFiles } from '../../../lib/network/tls/files.ts'

const names = ['chromium', 'chromium-browser', 'google-chrome']
const directories = (process.env['PATH'] ?? '').split(delimiter)

/** The Chromium of the variable `CHROMIUM`, or the first on the path; null where none is installed. */
export const chromiumFile: string | null =
  process.env['CHROMIUM'] ??
  names.flatMap(name => directories.map(directory => join(directory, name))).find(file => existsSync(file)) ??
  null

/** Whether the programs are installed that give Chromium a certificate. */
export const canImportCertificates = ['openssl', 'certutil', 'pk12util'].every(name =>
  directories.some(directory => existsSync(join(directory, name)))
)

/** Serves one page with one script, and receives the JSON values that the script posts to `/told`. */
export class PageServer {
  readonly #server: http.Server
  readonly #heard: unknown[] = []
  readonly #waiting: ((told: unknown) => void)[] = []
  #script = ''

  private constructor(server: http.Server) {
    this.#server = server
    server.on('request', (request, response) => void this.#answer(request, response))
  }

  /** Ends with the test. */
  static async start(t: Test): Promise<PageServer> {
    const server = http.createServer().listen(0, '127.0.0.1')
    await once(server, 'listening')
    t.teardown(() => {
      server.closeAllConnections()
      server.close()
    })
    return new PageServer(server)
  }

  get origin(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  /** Sets the script of the page, an ES module. */
  serve(script: string): void {
    this.#script = script
  }

  /** The next value that the page posts. */
  nextValue(): Promise<unknown> {
    if (this.#heard.length > 0) return Promise.resolve(this.#heard.shift())
    return new Promise(resolve => this.#waiting.push(resolve))
  }

  async #answer(request: http.IncomingMessage, response: http.ServerResponse): Promise<void> {
    if (request.url === '/script.js') {
      response.setHeader('content-type', 'text/javascript')
      response.end(this.#script)
      return
    }
    if (request.url === '/told') {
      const told: unknown = JSON.parse((await request.setEncoding('utf8').toArray()).join(''))
      const waiting = this.#waiting.shift()
      if (waiting === undefined) this.#heard.push(told)
      else waiting(told)
      response.end()
      return
    }
    response.setHeader('content-type', 'text/html')
    response.end('<!doctype html><title>stretto</title><script type="module" src="/script.js"></script>')
  }
}

/** A page whose script a test can run, by the protocol of the developer tools. */
export class OpenedPage {
  readonly #socket: WebSocket
  readonly #session: string
  readonly #answers = new Map<number, (answer: Answer) => void>()
  #number = 0

  private constructor(socket: WebSocket, session: string) {
    this.#socket = socket
    this.#session = session
    socket.on('message', (text: Buffer) => {
      const answer = JSON.parse(text.toString()) as Answer
      this.#answers.get(answer.id)?.(answer)
      this.#answers.delete(answer.id)
    })
  }

  /** @param certificate - The files of a client certificate, which the browser presents, and of a CA that it trusts. */
  static async open(
    t: Test,
    file: string,
    url: string,
    flags: readonly string[] = [],
    certificate?: TlsFiles
  ): Promise<OpenedPage> {
    const child = launch(t, file, [...flags, '--remote-debugging-port=0', 'about:blank'], certificate)
    const address = await new Promise<string>(resolve => {
      let text = ''
      child.stderr!.on('data', (part: Buffer) => {
        text += part.toString()
        const found = /ws:\/\/\S+/.exec(text)
        if (found !== null) resolve(found[0])
      })
    })
    const socket = new WebSocket(address)
    t.teardown(() => socket.close())
    await once(socket, 'open')
    const browser = new OpenedPage(socket, '')
    const { targetId } = await browser.#send('Target.createTarget', { url })
    const { sessionId } = await browser.#send('Target.attachToTarget', { targetId, flatten: true })
    return new OpenedPage(socket, sessionId as string)
  }

  /** The value of an expression in the page. */
  async evaluate(expression: string): Promise<unknown> {
    const { result } = await this.#send('Runtime.evaluate', { expression, awaitPromise: true, returnByValue: true })
    return (result as { readonly value?: unknown }).value
  }

  /** Runs a script in each page that the tab loads from now on, before the scripts of that page. */
  async beforeEachLoad(source: string): Promise<void> {
    await this.#send('Page.enable', {})
    await this.#send('Page.addScriptToEvaluateOnNewDocument', { source })
  }

  async text(): Promise<string> {
    return String(await this.evaluate('document.body.innerText'))
  }

  /** Waits until the page shows this text. */
  async shows(text: string): Promise<void> {
    while (!(await this.text()).includes(text)) await sleep(100)
  }

  /** Whether the first element that matches the selector is wholly within the window. */
  async isInWindow(selector: string): Promise<unknown> {
    const box = `document.querySelector(${JSON.stringify(selector)}).getBoundingClientRect()`
    return await this.evaluate(`(box => box.top >= 0 && box.bottom <= innerHeight && box.right <= innerWidth)(${box})`)
  }

  /** Clicks on the button or link with this text. */
  async click(text: string): Promise<void> {
    while (
      (await this.evaluate(`(each => each && !each.disabled && (each.click(), true))(${labelled(text)})`)) !== true
    )
      await sleep(100)
  }

  /**
   * Clicks twice with the mouse where this button is, and waits for `between` after the first click. The page sees a
   * pause of 160 ms, however long that takes.
   */
  async doubleClick(text: string, between: () => Promise<unknown>): Promise<void> {
    await this.shows(text)
    const { x, y } = (await this.evaluate(`${labelled(text)}.getBoundingClientRect().toJSON()`)) as Record<
      string,
      number
    >
    const began = Date.now() / 1_000
    const click = async (timestamp: number): Promise<void> => {
      const terms = { x: x! + 30, y: y! + 15, button: 'left', clickCount: 1, timestamp }
      for (const type of ['mousePressed', 'mouseReleased'])
        await this.#send('Input.dispatchMouseEvent', { type, ...terms })
    }
    await click(began)
    await between()
    await click(began + 0.16)
  }

  /** Replaces the text of the field that matches the selector, as soon as there is one. */
  async fill(selector: string, text: string): Promise<void> {
    const field = `document.querySelector(${JSON.stringify(selector)})`
    while ((await this.evaluate(`${field} === null`)) !== false) await sleep(100)
    await this.evaluate(`${field}.value = ${JSON.stringify(text)}; ${field}.dispatchEvent(new Event('input'))`)
  }

  /** Gives this answer to all later questions of the page, and collects them anew in its variable `questions`. */
  async answer(answer: boolean | string | null): Promise<void> {
    await this.evaluate(`questions = []; confirm = prompt = text => (questions.push(text), ${JSON.stringify(answer)})`)
  }

  #send(method: string, params: object): Promise<Readonly<Record<string, unknown>>> {
    const id = ++this.#number
    const answered = new Promise<Readonly<Record<string, unknown>>>(resolve => {
      this.#answers.set(id, ({ result = {} }) => resolve(result))
    })
    this.#socket.send(JSON.stringify({ id, method, params, ...(this.#session !== '' && { sessionId: this.#session }) }))
    return answered
  }
}

function labelled(text: string): string {
  return `[...document.querySelectorAll('button, a, summary')].find(each => each.textContent === ${JSON.stringify(text)})`
}

interface Answer {
  readonly id: number
  readonly result?: Readonly<Record<string, unknown>>
}

/** Opens the page in a browser that ends with the test. */
export function openPage(t: Test, file: string, url: string): void {
  launch(t, file, [url])
}

/** Chromium keeps certificates in the home directory, and would ask which one to present. */
function importCertificate(home: string, { cert, key, ca }: TlsFiles): void {
  const [database, bundle] = [join(home, '.pki', 'nssdb'), join(home, 'client.p12')]
  for (const directory of [database, join(home, 'Default')]) mkdirSync(directory, { recursive: true })
  execFileSync('openssl', ['pkcs12', '-export', '-in', cert, '-inkey', key, '-out', bundle, '-passout', 'pass:'])
  execFileSync('certutil', ['-d', `sql:${database}`, '-N', '--empty-password'])
  execFileSync('certutil', ['-d', `sql:${database}`, '-A', '-n', 'ca', '-t', 'C,,', '-i', ca])
  execFileSync('pk12util', ['-d', `sql:${database}`, '-i', bundle, '-W', ''], { stdio: 'pipe' })
  const exceptions = { auto_select_certificate: { '*,*': { setting: { filters: [{}] } } } }
  writeFileSync(join(home, 'Default', 'Preferences'), JSON.stringify({ profile: { content_settings: { exceptions } } }))
}

/** Starts the browser without its own background requests. */
function launch(t: Test, file: string, more: readonly string[], certificate?: TlsFiles): ChildProcess {
  const profile = mkdtempSync(join(tmpdir(), 'stretto-browser-'))
  t.teardown(() => rmSync(profile, { recursive: true, force: true }))
  if (certificate !== undefined) importCertificate(profile, certificate)
  const quiet = ['--disable-background-networking', '--disable-component-update', '--disable-sync', '--no-first-run']
  // As root, Chromium starts only without its sandbox.
  const sandbox = process.getuid?.() === 0 ? ['--no-sandbox'] : []
  const args = ['--headless', ...sandbox, '--disable-gpu', '--disable-quic', ...quiet, `--user-data-dir=${profile}`]
  // A group of its own: the browser is many processes.
  const child: ChildProcess = spawn(file, [...args, ...more], {
    stdio: ['ignore', 'ignore', 'pipe'],
    env: { ...process.env, ...(certificate !== undefined && { HOME: profile }) },
    detached: true
  })
  child.stderr!.resume()
  const kill = (): void => {
    try {
      process.kill(-child.pid!, 'SIGKILL')
    } catch {
      // It has ended by itself.
    }
  }
  process.once('exit', kill)
  t.teardown(async () => {
    process.off('exit', kill)
    const ended = child.exitCode === null && child.signalCode === null ? once(child, 'exit') : null
    kill()
    await ended
  })
  return child
}
