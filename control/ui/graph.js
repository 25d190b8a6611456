// A graph of resource usage over time, drawn with uPlot.

import { html, useEffect, useRef, useState } from './vendor/htm-preact.js'
import { clockTime, span } from './format.js'
import { useWidth } from './parts.js'
import { store } from './store.js'

const HEIGHT = 96
const MIN_RANGE_S = 300 // the shortest time range that a graph shows
const dark = matchMedia('(prefers-color-scheme: dark)')

const colour = (name) => getComputedStyle(document.documentElement).getPropertyValue(name).trim()

// samples: [[time, value], …]. format: converts a value to text. requested: drawn as a dashed line.
export function Graph({ title, samples, format, requested }) {
  const [ref, width] = useWidth()
  const plot = useRef()
  const [theme, setTheme] = useState(dark.matches)
  const [hovered, setHovered] = useState(null)
  useEffect(() => {
    const listen = () => setTheme(dark.matches)
    dark.addEventListener('change', listen)
    return () => dark.removeEventListener('change', listen)
  }, [])

  const times = samples.map(([time]) => time / 1000)
  const peak = Math.max(...samples.map(([, value]) => value))
  const line = requested && requested < 4 * peak ? requested : null // a much higher line would flatten the curve
  const data = [times, samples.map(([, value]) => value), times.map(() => line)]
  useEffect(() => {
    if (!width) return undefined
    const text = {
      stroke: colour('--faint'),
      font: '11px system-ui',
      ticks: { show: false },
      grid: { stroke: colour('--line'), width: 1 },
    }
    plot.current = new uPlot(
      {
        width,
        height: HEIGHT,
        legend: { show: false },
        cursor: { y: false, drag: { x: false, y: false }, points: { size: 6 } },
        scales: {
          x: { range: (_, first, last) => [Math.min(first, last - MIN_RANGE_S), last] },
          y: { range: (_, __, peak) => [0, peak * 1.15 || 1] },
        },
        axes: [
          {
            ...text,
            grid: { show: false },
            size: 20,
            space: 70,
            values: (_, marks) => marks.map((seconds) => clockTime(seconds * 1000).slice(0, 5)),
          },
          { ...text, size: 52, space: 28, values: (_, marks) => marks.map(format) },
        ],
        series: [
          {},
          {
            stroke: colour('--accent'),
            width: 1.5,
            fill: colour('--accent-faint'),
            points: { size: 4, show: (_, __, from, to) => to - from < 2 },
          },
          { stroke: colour('--faint'), width: 1, dash: [4, 4], points: { show: false } },
        ],
        hooks: { setCursor: [({ cursor }) => setHovered(cursor.idx ?? null)] },
      },
      data,
      ref.current,
    )
    return () => plot.current.destroy()
  }, [width, theme])
  useEffect(() => plot.current?.setData(data), [samples.length, samples.at(-1)?.[0], line])

  const sample = samples[hovered] || samples.at(-1)
  return html`<figure class="graph">
    <figcaption>
      ${title} ${sample && html`<strong>${format(sample[1])}</strong>`} ${
        requested > 0 && html`<span class="faint">of ${format(requested)} requested</span>`
      } ${samples[hovered] && html`<span class="faint">${span(store.now() - sample[0])} ago</span>`}
    </figcaption>
    <div ref=${ref}></div>
  </figure>`
}
