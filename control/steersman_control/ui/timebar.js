// The time slider, which shows the cluster at an earlier time. Its background is a histogram of events.
//
// The past has its changes, its search, and the logs that nodes still keep. The lists of Compose releases, images,
// users, backups and deleted volumes have no history. The CPU and memory in lists go back only to when the page was
// opened.

import { html, useEffect } from './vendor/htm-preact.js'
import { events } from './cluster.js'
import { clockTime, span } from './format.js'
import { store, travel } from './store.js'

const BINS = 120
const STEP_S = 5

export function TimeBar() {
  const { past, oldest, silence } = store
  useEffect(() => {
    const listen = (event) => event.key === 'Escape' && store.past && !/INPUT|SELECT/.test(event.target.tagName) && travel(null)
    addEventListener('keydown', listen)
    return () => removeEventListener('keydown', listen)
  }, [])
  if (!oldest)
    return html`<footer class="timebar">
      <span class="faint">${oldest === 0 && 'This cluster keeps no history, so only the current state can be shown.'}</span>
    </footer>`
  const now = store.present()
  const rangeSeconds = Math.max(60, Math.floor((now - oldest) / 1000 / STEP_S) * STEP_S)
  const ago = past ? Math.round((now - past.time) / 1000) : 0
  const bins = Array.from({ length: BINS }, () => [0, 0])
  for (const { time, level } of events(store.live)) {
    const bin = bins[Math.floor(BINS * (1 - (now - time) / 1000 / rangeSeconds))]
    if (bin) bin[level === 'warn' ? 1 : 0] += 1
  }
  const peak = Math.max(4, ...bins.map(([normal, warnings]) => normal + warnings))
  const barHeight = (count) => 20 * Math.sqrt(count / peak) // so that single events show beside a burst
  const bars = (forWarnings) =>
    bins
      .map(([normal, warnings], index) => {
        const [from, to] = forWarnings ? [0, barHeight(warnings)] : [barHeight(warnings), barHeight(normal + warnings)]
        return to > from ? `M${index + 0.15} ${20 - from}V${20 - to}h.7V${20 - from}z` : ''
      })
      .join('')
  const label = past ? `${span(now - past.time)} ago, ${clockTime(past.time)}` : 'now'
  return html`<footer class="timebar ${past ? 'past' : ''}">
    <output>
      ${past
        ? html`<strong>${clockTime(past.time)}</strong> <span>
            ${past.message ? 'no data' : past.loading ? 'loading…' : `${span(now - past.time)} ago`}
          </span>`
        : silence
          ? html`<strong>${clockTime(silence.since)}</strong> <span class="warn">last answer</span>`
          : html`<strong>Now</strong> <span class="faint">drag for history</span>`}
    </output>
    <div class="track">
      <svg viewBox=${`0 0 ${BINS} 20`} preserveAspectRatio="none" aria-hidden="true">
        <path class="ok" d=${bars(0)} /><path class="warn" d=${bars(1)} />
      </svg>
      <input
        type="range"
        aria-label="Point in time"
        aria-valuetext=${label}
        min=${-rangeSeconds}
        max="0"
        step=${STEP_S}
        value=${-ago}
        onInput=${({ target }) => travel(target.value === '0' ? null : store.present() + Number(target.value) * 1000)}
      />
    </div>
    <button type="button" disabled=${!past} onClick=${() => travel(null)}>Back to now</button>
  </footer>`
}
