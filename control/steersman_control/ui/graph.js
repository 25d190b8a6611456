// A graph of one value over time, with lines such as its request and limit, and with marks for restarts and rollouts.

import { html, useState } from './vendor/htm-preact.js'
import { bytes, clockTime, cores, number } from './format.js'
import { useWidth } from './parts.js'

const [HEIGHT, TOP, BOTTOM, LEFT, RIGHT] = [168, 12, 144, 52, 8] // px
const MINUTE_MS = 60000
export const [MIN_RANGE_MS, MAX_RANGE_MS] = [5 * MINUTE_MS, 60 * MINUTE_MS]
const GAP_MS = 100000 // the line breaks between samples that are further apart
const TICK_PX = 64 // at least, between times on the axis
const MAX_LINE_FACTOR = 20 // a request or limit further above the peak would flatten the curve, so it is only in the legend

const decimalTick = (smallest) => (top) =>
  [1, 2, 5, 10]
    .map((factor) => factor * 10 ** Math.floor(Math.log10(Math.max(top / 4, smallest))))
    .find((tick) => 4 * tick >= top)

// `tick` is the distance between the values on the axis, for at most four of them above zero.
export const UNITS = {
  cpu: { title: 'CPU', format: cores, tick: decimalTick(0.001) },
  memory: { title: 'Memory', format: bytes, tick: (top) => 2 ** Math.ceil(Math.log2(Math.max(top / 4, 1024))) },
  percent: { format: (value) => `${number(value)}%`, tick: decimalTick(1) },
  count: { format: number, tick: decimalTick(1) },
  number: { format: number, tick: decimalTick(0.001) },
}

function multiples(step, from, to) {
  const first = Math.ceil(from / step)
  return Array.from({ length: Math.floor(to / step + 1e-6) - first + 1 }, (_, index) => (first + index) * step)
}

// The SVG paths of a field of the samples, one for each stretch without a gap, with the first sample's x.
function curves(samples, field, { x, y, isStepped }) {
  const paths = []
  samples.forEach((sample, index) => {
    const previous = samples[index - 1]
    const continues = previous && previous[field] !== null && (isStepped || sample.time - previous.time <= GAP_MS)
    if (continues && isStepped) paths.at(-1).d += `H${x(sample.time)}`
    if (sample[field] === null) return
    const point = `${x(sample.time)} ${y(sample[field])}`
    if (continues) paths.at(-1).d += `L${point}`
    else paths.push({ start: x(sample.time), d: `M${point}` })
  })
  return paths.map(({ start, d }) => ({ start, d: `${d}h.1` }))
}

// samples: [{ time, highest, average }], where null is a gap. If `isStepped`, each holds until the next. `curve` labels them.
// lines: [{ kind: 'request' or 'limit', label, value, field, isAlwaysDrawn }]. With `field`, a line follows the samples.
// marks: [{ kind, time, text }].
export function Graph({ unit, title = unit.title, curve = 'usage', samples, lines, marks = [], from, to, isStepped }) {
  const [ref, width] = useWidth()
  const [selected, select] = useState(null) // a sample's index
  const { format, tick } = unit
  const peakOf = (field) => Math.max(0, ...samples.map((sample) => sample[field]))
  const peak = peakOf('highest')
  const drawn = lines.filter(({ value, isAlwaysDrawn }) => value && (isAlwaysDrawn || !peak || value < MAX_LINE_FACTOR * peak))
  const highest = Math.max(peak, ...drawn.map(({ value, field }) => (field ? peakOf(field) : value)))
  const step = tick(highest)
  const top = Math.max(step, highest) * 1.1
  const right = Math.max(LEFT + TICK_PX, width - RIGHT)
  const x = (time) => LEFT + ((right - LEFT) * (time - from)) / (to - from)
  const y = (value) => BOTTOM - ((BOTTOM - TOP) * Math.max(0, value)) / top
  const across = (value) => `M${LEFT} ${Math.round(y(value)) + 0.5}H${right}`
  const minutes = [1, 2, 5, 10, 15].find((count) => x(from + count * MINUTE_MS) - LEFT >= TICK_PX) || 30

  const pathsOf = (field) => curves(samples, field, { x, y, isStepped })
  const hasAverage = samples.some(({ average, highest: own }) => average !== undefined && average !== own)

  const index = Math.min(selected ?? Infinity, samples.length - 1)
  const sample = samples[index]?.highest === null ? undefined : samples[index]
  const bound = lines.findLast(({ value }) => value)
  const boundValue = bound?.field ? sample?.[bound.field] : bound?.value
  const detail = [
    sample && boundValue && `${Math.round((100 * sample.highest) / boundValue)}% of ${bound.label}`,
    samples[index] && clockTime(samples[index].time),
  ]
    .filter(Boolean)
    .join(' · ')
  const onPointerMove = ({ clientX }) => {
    const offsets = samples.map(({ time }) => ref.current.getBoundingClientRect().left + x(time) - clientX)
    const distances = offsets.map(Math.abs)
    const holding = Math.max(0, offsets.findLastIndex((offset) => offset <= 0))
    select(isStepped ? holding : distances.indexOf(Math.min(...distances)))
  }
  const onKeyDown = (event) => {
    const next = { ArrowLeft: Math.max(0, index - 1), ArrowRight: index + 1, Home: 0, End: Infinity }[event.key]
    if (next === undefined) return
    event.preventDefault()
    select(next)
  }
  return html`<figure class="graph">
    <figcaption>${title} <strong>${sample ? format(sample.highest) : 'not measured'}</strong> <span class="faint">${detail}</span></figcaption>
    <div
      ref=${ref} role="slider" tabindex="0" aria-label=${`${title} over time, with a peak of ${format(peak)}`}
      aria-valuemin="0" aria-valuemax=${Math.max(0, samples.length - 1)} aria-valuenow=${Math.max(0, index)}
      aria-valuetext=${sample ? `${format(sample.highest)}, ${detail}` : 'not measured'}
      onPointerMove=${onPointerMove} onPointerLeave=${() => select(null)} onKeyDown=${onKeyDown} onBlur=${() => select(null)}
    >
      <svg width="100%" height=${HEIGHT} aria-hidden="true">
        ${multiples(step, 0, top).map(
          (value) =>
            html`<path class="grid" d=${across(value)} /><text x=${LEFT - 8} y=${y(value) + 4} text-anchor="end">${value && format(value)}</text>`,
        )}
        ${multiples(minutes * MINUTE_MS, from, to).map(
          (time) =>
            html`<text x=${x(time)} y=${HEIGHT - 6} text-anchor="middle">${clockTime(time).replace(/\D\d\d$/, '')}</text>`,
        )}
        ${pathsOf('highest').map(({ start, d }) => html`<path class="area" d=${`${d}V${BOTTOM}H${start}z`} />`)}
        ${hasAverage && pathsOf('average').map(({ d }) => html`<path class="average" d=${d} />`)}
        ${pathsOf('highest').map(({ d }) => html`<path class="highest" d=${d} />`)}
        ${drawn.map(
          ({ kind, value, field }) => html`<path class=${kind} d=${field ? pathsOf(field).map(({ d }) => d).join('') : across(value)} />`,
        )}
        ${marks.map(
          ({
            kind,
            time,
            text,
          }) => html`<path class=${kind} d=${`M${Math.round(x(time)) + 0.5} ${BOTTOM}V9l4-4${kind === 'rollout' ? 'l-4-4-4 4' : 'h-8'}l4 4`}>
            <title>${clockTime(time)} ${text}</title>
          </path>`,
        )}
        ${sample && html`<circle cx=${x(sample.time)} cy=${y(sample.highest)} r="4" />`}
      </svg>
    </div>
    <ul class="legend">
      <li><i class="highest"></i>${hasAverage ? 'busiest pod' : curve}</li>
      ${hasAverage && html`<li><i class="average"></i>average</li>`}
      ${lines.map(
        (line) =>
          html`<li>${drawn.includes(line) && html`<i class=${line.kind}></i>`}${line.value || line.field ? `${line.label} ${format(line.value)}` : `no ${line.label}`}</li>`,
      )}
    </ul>
  </figure>`
}
