// The program of the worker thread that runs the node of `startStore`. `node-thread.ts` is its counterpart.
import { workerData } from 'node:worker_threads'
import { respell } from '../../base/errors/option-text.ts'
import type { OwnThreadData } from '../../base/process/own-thread.ts'
import { realEnv } from '../../base/process/real-env.ts'
import { threadResolver } from '../../network/dns/dial-lookup.ts'
import { packageVersion } from '../../node/package-version.ts'
import { createKvMachine } from '../../server/kv-server-machine.ts'
import { NodeServer } from '../../server/server.ts'
import { asProperty } from '../read-options.ts'
import { explainReadiness } from '../wait-report.ts'
import { haltThisThread } from './halt.ts'
import { collectWhenIdle, ownHeap } from './idle-collection.ts'
import type { NodeWorkerData, StepResult, ToApplication, ToNode } from './messages.ts'
import { createPortFetch } from './port-fetch.ts'
import { PortNodeLink } from './port-link.ts'
import { createPortLog } from './port-log.ts'
import { applyProcessSettings } from './process-settings.ts'
import { type SentError, toSentError } from './sent-error.ts'

function runNode({ port, data }: OwnThreadData<NodeWorkerData>): void {
  if (data.version !== packageVersion)
    throw new Error(`the application contains stretto ${data.version}, but ${packageVersion} is installed`)
  applyProcessSettings(data.settings)
  threadResolver().running.slots = data.runningLookups
  if (data.borrowsFetch) globalThis.fetch = createPortFetch(call => port.postMessage(call, [call.port]))

  const { options, statusPort, statusAnswers } = data
  const env = realEnv()
  const post = (message: ToApplication): void => port.postMessage(message)
  const log = createPortLog(data.logLevels, data.unreadLines, post)
  const server = new NodeServer(options, log, directory => createKvMachine(directory, options, log))
  const report = (step: StepResult['step'], error: SentError | null): void => {
    const { address, otherAddresses } = server
    post({ kind: 'result', step, error, address, otherAddresses, status: server.status() })
  }

  server.on('leader', id => post({ kind: 'leader', id }))
  server.on('ended', error => post({ kind: 'ended', error: toSent(error) }))
  server.onEntering(clusterId => post({ kind: 'entering', clusterId }))
  server.onDialFacts(facts => post({ kind: 'dial-facts', facts }))
  port.on('message', (message: ToNode) => {
    const { kind } = message
    switch (kind) {
      case 'connect':
        return void new PortNodeLink(env, server, message.port, message.unreadBytes)
      case 'status':
        statusPort.postMessage(server.status())
        Atomics.add(statusAnswers, 0, 1)
        return void Atomics.notify(statusAnswers, 0)
      case 'readiness':
        return post({ kind, readiness: explainReadiness(server.status()) })
      case 'halt':
        return haltThisThread(data.halted)
      case 'start':
      case 'stop':
        return void server[kind]().then(
          () => report(kind, null),
          (error: unknown) => report(kind, toSent(error))
        )
    }
  })
  collectWhenIdle(env, ownHeap)
  report('load', null)
}

/**
 * Prepares an error for the application, with options spelled as `dataDir` instead of `--data-dir`. That must happen in
 * this thread, because the template of the message is not sent along.
 */
function toSent(error: unknown): SentError {
  return toSentError(respell(error, asProperty))
}

runNode(workerData as OwnThreadData<NodeWorkerData>)
