// What something used over time, drawn by uPlot.

import { html, useEffect, useRef, useState } from './vendor/htm-preact.js'
import { clockTime, span } from './format.js'
import { useWidth } from './parts.js'
import { store } from './store.js'

const HEIGHT = 96
const LEAST_S = 300 // that are shown, however little was measured
const dark = matchMedia('(prefers-color-scheme: dark)')

const colour = (name) => getComputedStyle(document.documentElement).getPropertyValue(name).trim()

// samples: [[time, value], …]; say: a value as text; asked: what was requested, as a line.
export function Graph({ title, samples, say, asked }) {
  const [ref, width] = useWidth()
  const plot = useRef()
  const [theme, setTheme] = useState(dark.matches)
  const [pointed, setPointed] = useState(null)
  useEffect(() => {
    const listen = () => setTheme(dark.matches)
    dark.addEventListener('change', listen)
    return () => dark.removeEventListener('change', listen)
  }, [])

  const times = samples.map(([time]) => time / 1000)
  const most = Math.max(...samples.map(([, value]) => value))
  const line = asked && asked < 4 * most ? asked : null // far above it would press the curve to the ground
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
          x: { range: (_, first, last) => [Math.min(first, last - LEAST_S), last] },
          y: { range: (_, __, most) => [0, most * 1.15 || 1] },
        },
        axes: [
          {
            ...text,
            grid: { show: false },
            size: 20,
            space: 70,
            values: (_, marks) => marks.map((one) => clockTime(one * 1000).slice(0, 5)),
          },
          { ...text, size: 52, space: 28, values: (_, marks) => marks.map(say) },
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
        hooks: { setCursor: [({ cursor }) => setPointed(cursor.idx ?? null)] },
      },
      data,
      ref.current,
    )
    return () => plot.current.destroy()
  }, [width, theme])
  useEffect(() => plot.current?.setData(data), [samples.length, samples.at(-1)?.[0], line])

  const shown = samples[pointed] || samples.at(-1)
  return html`<figure class="graph">
    <figcaption>
      ${title} ${shown && html`<strong>${say(shown[1])}</strong>`} ${
        asked > 0 && html`<span class="faint">of ${say(asked)} requested</span>`
      } ${samples[pointed] && html`<span class="faint">${span(store.now() - shown[0])} ago</span>`}
    </figcaption>
    <div ref=${ref}></div>
  </figure>`
}
