// What a platform does in a run, as data: drawn from a seed, and shrunk by leaving steps out.
import { Random } from '../../../../lib/base/random.ts'
import type { Defect } from './instance.ts'
import { withLocationDefects } from './location-defects.ts'
import { drawStorm, type Storm } from './storm-events.ts'
import { drawTraffic, type Traffic } from './traffic-switches.ts'

export type Step =
  /** Kubernetes' rolling update. `surge` and `unavailable` are shares of the instances. */
  | {
      readonly kind: 'rolling-update'
      readonly surge: number
      readonly unavailable: number
      readonly rollbackAfterMs: number | null
    }
  /** All new instances start, then all old ones stop at once; after a rollback, the new ones do. */
  | { readonly kind: 'blue-green'; readonly rollbackAfterMs: number | null }
  | { readonly kind: 'scale'; readonly to: number }
  /**
   * All ephemeral instances stop at once, and `to` new ones start `afterMs` later, perhaps while the old ones
   * still run. `killAfterMs`: the old ones get SIGKILL so soon after SIGTERM. `first`: one new instance starts
   * alone, and is ended early.
   */
  | {
      readonly kind: 'scale-to-zero'
      readonly to: number
      readonly afterMs: number
      readonly killAfterMs?: number
      /** The bucket refuses all requests for this time. The signals come when two thirds of it are over. */
      readonly outageMs?: number
      /** An instance with `--learner` runs on. */
      readonly leavesReader?: boolean
      /** The disk of one old instance survives, and its process starts again when the new ones are ready. */
      readonly keepsDisk?: boolean
      readonly first?: { readonly ms: number; readonly isKilled: boolean }
    }
  /** Some instances stop at once, and start again with their disks, perhaps with each other's addresses. */
  | { readonly kind: 'restart'; readonly share: number; readonly swapsAddresses: boolean }
  /** One instance is replaced, and gets SIGKILL soon after SIGTERM. */
  | { readonly kind: 'short-grace'; readonly graceMs: number }
  | { readonly kind: 'crash-loop'; readonly times: number }
  /** The machines of a zone vanish with their disks, as far as a majority of the voters is elsewhere. */
  | { readonly kind: 'lose-zone' }
  /** New instances start in a zone that is cut off. `isEmpty`: no instance ran there before. */
  | { readonly kind: 'cut-zone'; readonly starts: number; readonly ms: number; readonly isEmpty: boolean }
  /** Two rolling updates, as the manual describes them. */
  | { readonly kind: 'change-secret' }
  /**
   * The credentials of all ephemeral instances expire, and a deploy brings good ones `afterMs` later. Unless it
   * `waitsForReady`, it stops the old instances as soon as it has created the new ones.
   */
  | { readonly kind: 'expire-credentials'; readonly afterMs: number; readonly waitsForReady: boolean }
  /** Instances with a defect run for `ms`. `stopsOld`: the platform then stops the good ones, and starts others. */
  | { readonly kind: 'faulty-deploy'; readonly defect: Defect; readonly ms: number; readonly stopsOld: boolean }
  /** The listed instances stop while further ones run, and all return with empty disks. */
  | { readonly kind: 'replace-listed' }

export interface PlatformCase {
  readonly seed: number
  readonly voters: number
  /** At the first start. */
  readonly instances: number
  readonly syncMsMax: number
  readonly delayMsMax: number
  /** DNS lists only the instances that are ready, or all if none is. */
  readonly listsOnlyHealthy: boolean
  /** Every change reaches every node as late as DNS allows. */
  readonly hasSlowestDns?: boolean
  /** Instances that stop together get SIGTERM in the same millisecond. Otherwise their signals are spread at random. */
  readonly hasSimultaneousSignals?: boolean
  /** The chance that a new instance gets the address of one that is gone. */
  readonly reuseChance: number
  /**
   * Each new address sorts before all earlier ones, so that new instances would be the founders.
   * Otherwise they are random.
   */
  readonly newSortFirst: boolean
  readonly waitForInit: boolean
  /** One of the first instances is replaced while they are starting. */
  readonly losesFounder: boolean
  /** The instances have `--zone`. */
  readonly namesZones: boolean
  /** Instances with `--learner` in a far zone, which start with the first ones and stop when all are ready. */
  readonly readers: number
  /** The instances have `--ephemeral` and a continuous backup. */
  readonly isEphemeral: boolean
  /** The instances have a continuous backup although their disks stay. */
  readonly hasBackup?: boolean
  /** The location of the backup is prepared, and the instances require that. */
  readonly isPrepared?: boolean
  /** The backup has a key. */
  readonly isEncrypted?: boolean
  /** The instances run the program of the recipes, instead of only a node. */
  readonly isEmbedded?: boolean
  /** That program also has a worker and, if it starts after the first step, a unique index (`shop.ts`). */
  readonly hasShop?: boolean
  /** Higher machine versions rise only on demand, as a new one does in its first release. */
  readonly automaticVersionMax?: number
  /** The instances are those of `startStore`, and stand by beyond this many members. Absent: all of them join. */
  readonly membersMax?: number
  /** `--cluster` lists the first instances, and a new instance takes a listed address if one is free. */
  readonly isListed?: boolean
  /** The instances have no `--cluster`, so they know of each other only through the bucket. */
  readonly isIsolated?: boolean
  /** The instances have `--wait-for-backup`. */
  readonly waitsForCopy?: boolean
  readonly steps: readonly Step[]
  /** Takes the place of the steps. */
  readonly storm?: Storm
  /** Takes the place of the steps. */
  readonly traffic?: Traffic
}

const instancesMax = 9

/** A quarter of the seeds are storms, a tenth are deploys of one container, and a few have a list of nodes. */
export function drawCase(seed: number, stepCount = 3): PlatformCase {
  const random = new Random(seed, 'kind of case')
  if (random.chance(0.25)) return drawStormCase(seed, stepCount)
  if (random.chance(0.13)) return drawTrafficCase(seed, stepCount)
  const drawn = withRecipe(drawCalmCase(seed, stepCount))
  if (!random.chance(0.04)) return drawn
  const { voters, syncMsMax, delayMsMax } = drawn
  const list = { voters, instances: voters + (voters + 1) / 2 + random.below(2), syncMsMax, delayMsMax, isListed: true }
  return plainCase(seed, [{ kind: 'replace-listed' }], list)
}

export function drawTrafficCase(seed: number, stepCount: number): PlatformCase {
  const random = new Random(seed, 'traffic case')
  const recipe = { isEphemeral: true, isIsolated: true, isEmbedded: true, isEncrypted: true, instances: 1 }
  const traffic = drawTraffic(random, stepCount)
  // Without `waitForBackup`, a crash may lose visits that were counted.
  const waitsForCopy = random.chance(0.8) || traffic.switches.some(({ kind }) => kind === 'crash')
  return plainCase(seed, [], { ...recipe, waitsForCopy, traffic, hasShop: random.chance(0.5) })
}

/** Most instances run the program of the recipes, with a backup whose key or credentials a deploy may get wrong. */
function withRecipe(drawn: PlatformCase): PlatformCase {
  const random = new Random(drawn.seed, 'recipe')
  const { isEphemeral } = drawn
  if (!random.chance(isEphemeral ? 0.8 : 0.3)) return drawn
  const drawFault = (): Step =>
    isEphemeral && random.chance(0.5)
      ? {
          kind: 'expire-credentials',
          afterMs: random.below(40_000),
          waitsForReady: random.chance(0.7)
        }
      : {
          kind: 'faulty-deploy',
          defect: random.chance(0.5) ? 'key' : 'credentials',
          ms: random.below(20_000),
          stopsOld: random.chance(0.6)
        }
  const steps = drawn.steps.map(step => (random.chance(0.3) ? drawFault() : step))
  const hasShop = isEphemeral && random.chance(0.5)
  return withLocationDefects({ ...drawn, hasShop, isEmbedded: true, hasBackup: true, isEncrypted: true, steps })
}

export function drawStormCase(seed: number, stepCount = 3): PlatformCase {
  const random = new Random(seed, 'storm case')
  const isEphemeral = random.chance(0.75)
  const isListed = random.chance(isEphemeral ? 0.25 : 0.5)
  const isEmbedded = random.chance(0.7)
  return plainCase(seed, [], {
    isEphemeral,
    isEmbedded,
    voters: random.chance(0.1) ? 5 : 3,
    instances: 1 + random.below(3),
    syncMsMax: 1 + random.below(40),
    delayMsMax: 1 + random.below(10),
    reuseChance: random.chance(0.4) ? 0.7 : 0,
    newSortFirst: random.chance(0.4),
    isListed,
    waitsForCopy: isEphemeral && random.chance(0.35),
    ...withKey(drawStorm(random, 4 * stepCount, isEphemeral))
  })
}

/** The earlier generations of a storm are not encrypted. */
function withKey(storm: Storm): Pick<PlatformCase, 'storm' | 'isEncrypted'> {
  return { storm, isEncrypted: storm.generations === 0 }
}

function drawCalmCase(seed: number, stepCount: number): PlatformCase {
  const random = new Random(seed, 'platform case')
  const voters = random.chance(0.2) ? 5 : 3
  const lasting = {
    seed,
    voters,
    instances: voters + (random.chance(0.5) ? 0 : random.below(4)),
    syncMsMax: 1 + random.below(40),
    delayMsMax: 1 + random.below(10),
    listsOnlyHealthy: random.chance(0.25),
    reuseChance: random.chance(0.4) ? 0.7 : 0,
    newSortFirst: random.chance(0.4),
    waitForInit: random.chance(0.2),
    losesFounder: random.chance(0.2),
    steps: Array.from({ length: stepCount }, () => drawStep(random, voters))
  }
  const zoned = { ...lasting, namesZones: random.chance(0.5), readers: random.chance(0.2) ? 1 + random.below(3) : 0 }
  const isEphemeral = !random.chance(0.7)
  const drawn = random.chance(0.15) ? { ...zoned, membersMax: voters + 1 + random.below(4) } : zoned
  if (!isEphemeral) return { ...drawn, isEphemeral }
  return {
    ...drawn,
    isEphemeral,
    instances: 1 + random.below(voters + 1),
    // The loss of the only founder after it has served is the loss of a majority.
    losesFounder: false,
    waitForInit: false,
    steps: drawn.steps.map(step => (random.chance(0.6) ? drawAutoscaling(random) : step))
  }
}

function drawAutoscaling(random: Random): Step {
  const to = 1 + random.below(random.chance(0.5) ? 3 : instancesMax)
  if (random.chance(0.4)) return { kind: 'scale', to }
  return {
    kind: 'scale-to-zero',
    to,
    afterMs: random.below(random.chance(0.5) ? 1_000 : 15_000),
    ...(random.chance(0.25)
      ? { killAfterMs: random.below(600) }
      : { leavesReader: random.chance(0.2), outageMs: random.chance(0.2) ? random.below(30_000) : 0 }),
    ...(random.chance(0.3) && { first: { ms: random.below(6_000), isKilled: random.chance(0.5) } }),
    keepsDisk: random.chance(0.3)
  }
}

function drawStep(random: Random, voters: number): Step {
  const share = (): number => random.below(5) / 4
  const rollbackAfterMs = random.chance(0.3) ? random.below(6_000) : null
  const majority = (voters + 1) / 2
  const rolling: Step = { kind: 'rolling-update', surge: share(), unavailable: share(), rollbackAfterMs }
  const blueGreen: Step = { kind: 'blue-green', rollbackAfterMs }
  const scale: Step = { kind: 'scale', to: majority + random.below(instancesMax - majority + 1) }
  const steps: readonly Step[] = [
    rolling,
    rolling,
    blueGreen,
    blueGreen,
    scale,
    scale,
    scale,
    { kind: 'restart', share: random.chance(0.5) ? 1 : share(), swapsAddresses: random.chance(0.5) },
    { kind: 'short-grace', graceMs: random.below(400) },
    { kind: 'crash-loop', times: 2 + random.below(5) },
    { kind: 'lose-zone' },
    {
      kind: 'cut-zone',
      starts: voters + random.below(2),
      ms: 12_000 + random.below(6_000),
      isEmpty: random.chance(0.5)
    },
    { kind: 'change-secret' }
  ]
  return steps[random.below(steps.length)]!
}

/** Three instances on slow disks, for a test of certain steps. */
export function plainCase(seed: number, steps: readonly Step[], more: Partial<PlatformCase> = {}): PlatformCase {
  const calm = { listsOnlyHealthy: false, reuseChance: 0, newSortFirst: false, waitForInit: false, losesFounder: false }
  const options = { namesZones: false, readers: 0, isEphemeral: false }
  return { seed, voters: 3, instances: 3, syncMsMax: 40, delayMsMax: 10, ...calm, ...options, steps, ...more }
}
