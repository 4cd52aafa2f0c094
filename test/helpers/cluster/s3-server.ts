// A real server with the interface of S3, for tests that need one: MinIO, if it is installed.
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { freePorts } from '../../../bin/support/cluster/local-cluster.ts'
import { until } from '../time/awaited.ts'

/** For the option `skip` of a test. */
export const withoutS3 = spawnSync('minio', ['--version']).error === undefined ? false : 'minio is not installed'

export const bucket = 'copies'

export class S3Server {
  /** For programs that use the bucket. */
  readonly variables: Readonly<Record<string, string>>
  readonly #directory: string
  readonly #port: number
  #process: ChildProcess | null = null

  private constructor(directory: string, port: number) {
    this.#directory = directory
    this.#port = port
    this.variables = {
      AWS_ACCESS_KEY_ID: 'tester',
      AWS_SECRET_ACCESS_KEY: 'a secret of tests',
      AWS_ENDPOINT_URL: `http://127.0.0.1:${port}`
    }
  }

  /** Keeps its objects in the directory. */
  static async start(directory: string): Promise<S3Server> {
    const [port] = await freePorts(1)
    const server = new S3Server(directory, port!)
    // A directory is a bucket.
    mkdirSync(join(directory, bucket), { recursive: true })
    await server.start()
    return server
  }

  async start(): Promise<void> {
    const { AWS_ACCESS_KEY_ID: user, AWS_SECRET_ACCESS_KEY: password } = this.variables
    const env = { ...process.env, MINIO_ROOT_USER: user, MINIO_ROOT_PASSWORD: password, MINIO_BROWSER: 'off' }
    const args = ['server', '--address', `127.0.0.1:${this.#port}`, this.#directory]
    this.#process = spawn('minio', args, { env, stdio: 'ignore' })
    const answers = async (): Promise<boolean> =>
      fetch(`http://127.0.0.1:${this.#port}/minio/health/live`).then(
        ({ ok }) => ok,
        () => false
      )
    await until('the S3 server answers', answers)
  }

  async stop(): Promise<void> {
    const child = this.#process
    this.#process = null
    if (child === null || child.exitCode !== null) return
    const exited = new Promise(resolve => child.once('exit', resolve))
    child.kill('SIGKILL')
    await exited
  }
}
