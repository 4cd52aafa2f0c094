// A chart of several values over time. The legend shows them at the pointer.
import { useEffect, useRef } from 'preact/hooks'
import UPlot from 'uplot'

const heightPx = 200
/** Defined in console.css for both color schemes. */
const colorCount = 6
/** Room for the right half of a time such as `10:51:45 PM` below the end of the axis. */
const endPx = 40
/** Distances of the times on the axis, in seconds. */
const timeSteps = [15, 30, 60, 300, 600, 900]

interface TimeChartProps {
  readonly title: string
  /** Seconds since 1970, ascending. */
  readonly times: readonly number[]
  /** The values of each series by name; null where there is no value. */
  readonly series: ReadonlyMap<string, readonly (number | null)[]>
  readonly format: (value: number) => string
}

export function TimeChart({ title, times, series, format }: TimeChartProps) {
  const element = useRef<HTMLDivElement>(null)
  const chart = useRef<UPlot | null>(null)
  const names = [...series.keys()]
  const data = [times, ...series.values()] as unknown as UPlot.AlignedData
  useEffect(() => {
    const parent = element.current!
    const created = new UPlot(optionsFor(parent, names, format), data, parent)
    chart.current = created
    const scheme = matchMedia('(prefers-color-scheme: dark)')
    const redraw = (): void => created.redraw()
    const observer = new ResizeObserver(() => created.setSize({ width: parent.clientWidth, height: heightPx }))
    observer.observe(parent)
    scheme.addEventListener('change', redraw)
    return () => {
      scheme.removeEventListener('change', redraw)
      observer.disconnect()
      created.destroy()
    }
  }, [names.join()])
  useEffect(() => chart.current!.setData(data), [times.at(-1), names.join()])
  return (
    <figure>
      <figcaption>{title}</figcaption>
      <div ref={element} />
    </figure>
  )
}

function optionsFor(parent: Element, names: readonly string[], format: (value: number) => string): UPlot.Options {
  const value = (_: UPlot, number: number | null): string => (number === null ? '–' : format(number))
  const axis = { stroke: () => colorIn(parent, '--quiet'), grid: { stroke: () => colorIn(parent, '--line'), width: 1 } }
  return {
    width: parent.clientWidth,
    height: heightPx,
    padding: [null, endPx, null, null],
    cursor: { drag: { x: false, y: false } },
    scales: { y: { range: (_, _min, max) => [0, max > 0 ? max * 1.1 : 1] } },
    axes: [
      { ...axis, incrs: timeSteps, values: (_, splits, _at, _space, step) => splits.map(each => timeText(each, step)) },
      { ...axis, size: 64, values: (_, splits) => splits.map(format) }
    ],
    series: [
      {
        value: (_, seconds: number | null) => (seconds === null ? '–' : timeText(seconds))
      },
      ...names.map((label, at) => ({
        label,
        value,
        width: 1.5,
        // A line has no place for a value between gaps.
        points: { show: false, size: 4, filter: ({ data }: UPlot, series: number) => lonelyIn(data[series]!) },
        stroke: () => colorIn(parent, `--series-${(at % colorCount) + 1}`)
      }))
    ]
  }
}

/** Positions of the values without neighbors. */
function lonelyIn(values: ArrayLike<number | null | undefined>): number[] {
  return Array.from(values).flatMap((value, at) => {
    const isLonely = value != null && values[at - 1] == null && values[at + 1] == null
    return isLonely ? [at] : []
  })
}

function timeText(seconds: number, step = 1): string {
  const time = new Date(seconds * 1_000)
  return time.toLocaleTimeString([], { timeStyle: step < 60 ? 'medium' : 'short' })
}

/** A canvas needs the color itself, which depends on the color scheme. */
function colorIn(parent: Element, name: string): string {
  const probe = document.createElement('i')
  probe.style.color = `var(${name})`
  parent.append(probe)
  const { color } = getComputedStyle(probe)
  probe.remove()
  return color
}
