// etcd's v3 API, over gRPC and as JSON, so that etcd's clients and tools work with a stretto cluster.
//
// Like every integration, this is a translation layer above stretto's own client. It has no state in the log, and the
// rest of the program knows nothing of etcd's messages. A call passes through four directories:
//
// - `ports/` accepts it as gRPC (on the server in `http2/`), as JSON over HTTP, or on a WebSocket.
// - `wire/` decodes the request and encodes the response, as protobuf or JSON.
// - `services/` has one function for each of etcd's methods. All ports reach them through the router in this file,
//   which also checks the login.
// - `store/` expresses etcd's ranges and transactions as calls of the client.
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { hasFreeDescriptors } from '../base/process/free-descriptors.ts'
import { type Guard, unguarded } from '../base/process/guard.ts'
import { withBody } from '../base/process/http-body.ts'
import type { RequestMemory } from '../base/request-memory.ts'
import { type EtcdMethods, type Router, requestBytesMax } from './endpoint.ts'
import { unimplemented } from './errors.ts'
import type { CallNeed, EtcdHost, NodeView } from './node-view.ts'
import { EarlyConnections } from './ports/early-connections.ts'
import type { GrpcServer } from './ports/grpc-server.ts'
import { answersPath, serveJson } from './ports/json-gateway.ts'
import { serveWebSocket } from './ports/json-websocket.ts'
import { authenticate, authService } from './services/auth-service.ts'
import { clusterService } from './services/cluster-service.ts'
import { healthService } from './services/health-service.ts'
import { kvService } from './services/kv-service.ts'
import { leaseService } from './services/lease-service.ts'
import { electionService, lockService } from './services/lock-service.ts'
import { maintenanceService } from './services/maintenance-service.ts'
import { WatchResumption } from './services/watch-resumption.ts'
import { type SharedByWatches, watchService } from './services/watch-service.ts'
import { SharedEvents } from './store/shared-events.ts'

/** Creates the methods of one service. With `hasLogin`, the permissions of a user apply. */
type Service = (node: NodeView, shared: SharedByWatches, hasLogin: boolean) => EtcdMethods

export const services: Readonly<Record<string, Service>> = {
  KV: kvService,
  Lease: leaseService,
  Watch: watchService,
  Cluster: clusterService,
  Maintenance: maintenanceService,
  Auth: authService,
  Lock: lockService,
  Election: electionService,
  Health: healthService
}

const probes = /^Health\//
/** Calls about the cluster, where the store has no keys to check: they need a role that grants administration. */
const forAdmins = /^(Cluster\/Member(?!List)|Maintenance\/(?!Alarm|Status))/

function needOf(name: string): CallNeed {
  if (name === 'Auth/AuthStatus') return 'admission'
  return forAdmins.test(name) ? 'administration' : 'login'
}

/** How long a response may stay unread. A large one counts against the memory limit until it ends. */
const unreadMsMax = 60_000

/** Serves etcd's API on the port of a node. */
export class EtcdApi {
  readonly #host: EtcdHost
  readonly #router: Router
  /** The methods for callers that need no login. */
  readonly #open: EtcdMethods
  readonly #shared: SharedByWatches
  readonly #memory: RequestMemory
  readonly #guard: Guard
  /** Loaded for the first connection, so that a node without such clients does not pay for HTTP/2. */
  #grpc: Promise<GrpcServer> | null = null
  readonly #early: EarlyConnections
  #isClosed = false

  /**
   * Creates the API. `guard` runs the code that handles a client's bytes, so that an error ends only that connection.
   */
  constructor(host: EtcdHost, memory: RequestMemory, guard: Guard = unguarded) {
    this.#host = host
    this.#router = { find: this.#findMethod, onFailed: host.onFailed }
    this.#memory = memory
    this.#guard = guard
    this.#early = new EarlyConnections(
      () => host.node.status().isStarting,
      socket => this.#serve(socket)
    )
    const resumption = new WatchResumption(() => host.node.status())
    this.#shared = { latest: new SharedEvents(), resumption }
    this.#open = Object.assign(
      {},
      ...Object.values(services).map(service => service(host.node, this.#shared, false))
    ) as EtcdMethods
  }

  /** Takes over a connection that begins with the preface of HTTP/2. */
  accept(socket: Socket): void {
    // The connection was opened before `close`, and would outlive it.
    if (this.#isClosed) return void socket.destroy()
    const giveUp = (): void => void socket.destroy()
    socket.on('error', giveUp)
    if (this.#host.node.status().isStarting) this.#early.hold(socket)
    else this.#serve(socket)
  }

  #serve(socket: Socket): void {
    // Node would remember a failed import until the process ends.
    if (!this.#grpc && !hasFreeDescriptors()) return void socket.destroy()
    this.#grpc ??= import('./ports/grpc-server.ts').then(
      server =>
        new server.GrpcServer(
          this.#router,
          () => this.#host.node.status().leader !== null,
          unreadMsMax,
          this.#memory,
          this.#guard
        )
    )
    const accepted = this.#grpc.then(grpc => grpc.accept(socket))
    this.#guard(
      () => accepted,
      () => socket.destroy()
    )
  }

  /** Whether a path of HTTP/1.1 belongs to this API. */
  serves(path: string): boolean {
    return answersPath(path)
  }

  /** Answers a request for a path that this API serves. */
  answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    return withBody(request, this.#memory, requestBytesMax, readBody =>
      serveJson(this.#router, this.#host.node, request, readBody, response, unreadMsMax)
    )
  }

  /** Serves a WebSocket at one of `webSocketPaths`, one whole message at a time, until its client has `left`. */
  converse(request: IncomingMessage, texts: Duplex, left: AbortSignal): void {
    this.#guard(
      () => serveWebSocket(this.#router, request, texts, left),
      () => texts.destroy()
    )
  }

  /** Call it regularly, so that watches learn at which revision the members have changed. */
  checkMembership(): void {
    this.#shared.resumption.checkMembership()
  }

  /** Accepts no further calls, and disconnects callers whose calls do not end in time. */
  close(): void {
    this.#isClosed = true
    this.#shared.resumption.stop()
    this.#early.destroy()
    void this.#grpc?.then(grpc => grpc.close())
  }

  readonly #findMethod: Router['find'] = (name, request) => {
    if (name === 'Auth/Authenticate') return authenticate((user, password) => this.#host.logIn(user, password, request))
    const open = Object.hasOwn(this.#open, name) ? this.#open[name] : undefined
    if (open === undefined) throw unimplemented(name)
    const entering = probes.test(name) ? null : this.#host.enter(request, needOf(name))
    if (entering === null) return open
    return entering.then(node => {
      // Creating the methods takes 0.5 µs, less than it would cost to cache them for each login.
      return node === null ? open : services[name.split('/')[0]!]!(node, this.#shared, true)[name]!
    })
  }
}
