// Small components and hooks that several views share.

import { html, useEffect, useLayoutEffect, useMemo, useRef, useState } from './vendor/htm-preact.js'
import { fullTime, span } from './format.js'
import { hrefOf, route, updateAddress } from './route.js'
import { store } from './store.js'

const COPIED_MS = 1500
const STALE_POLLS = 3 // a measurement is unknown after so many polls without an answer
const LEVEL_LABELS = { ok: 'healthy', new: 'in progress', warn: 'not ready', bad: 'failing', done: 'finished or stopped' }

// A status indicator, with a label for screen readers.
export const Mark = ({ level }) => html`<i class="mark ${level}" role="img" aria-label=${LEVEL_LABELS[level]}></i>`

// A link to an object, or to `target`. A `plain` name has no namespace.
export const Name = ({ object, plain, target = hrefOf(object) }) =>
  html`<a class="name" href=${target}>
    ${!plain && object.namespace && html`<span class="faint">${object.namespace}/</span>`}<span>${object.name}</span>
  </a>`

export const Age = ({ since, ago }) =>
  since ? html`<time title=${fullTime(since)}>${span(store.now() - since)}${ago && ' ago'}</time>` : ''

// A bar that shows used and requested (`asked`) resources against the capacity (`room`).
export function Bar({ used, asked, room }) {
  const width = (part) => ({ width: `${room ? Math.min(100, (100 * part) / room) : 0}%` })
  return html`<span class="bar ${asked > room * 0.9 || used > room * 0.9 ? 'full' : ''}" aria-hidden="true">
    <i style=${width(asked)}></i><b style=${width(used || 0)}></b>
  </span>`
}

// A percentage with its bar, after the amount that it stands for.
export const Meter = ({ percent, detail }) =>
  html`<span class="meter"><span class="faint">${detail}</span><${Bar} used=${percent} asked=${0} room=${100} /><span>${percent}%</span></span>`

// In place of a value that was not measured.
export const Unknown = () => html`<span class="faint">unknown</span>`

const remembered = new Map()

// Like `useState`, but the value stays while the page is open, also when another view is shown.
export function useRemembered(name, initial) {
  const [, redraw] = useState(0)
  const set = (value) => {
    remembered.set(name, value)
    redraw((count) => count + 1)
  }
  return [remembered.get(name) ?? initial, set]
}

// Like `useRemembered`, for a text that is also the address' `parameter`, unless that is ''. The address wins.
export function useParameter(parameter, name, initial = '') {
  const [last, remember] = useRemembered(name, initial)
  const value = (parameter ? route().asked.get(parameter) : null) ?? last
  const publish = (text) => parameter && updateAddress({ [parameter]: text === initial ? '' : text })
  useLayoutEffect(() => {
    remembered.set(name, value)
    publish(value)
  })
  const set = (text) => {
    publish(text)
    remember(text)
  }
  return [value, set]
}

// The result of a request, made again after `delay` ms when `inputs` change: { value }, { message }, or {} meanwhile.
export function useLoaded(load, inputs, delay = 0) {
  const request = useMemo(() => ({}), inputs)
  const [result, setResult] = useState({})
  useEffect(() => {
    let isCurrent = true
    const finish = (outcome) => isCurrent && setResult({ request, ...outcome })
    const timer = setTimeout(
      () =>
        load().then(
          (value) => finish({ value }),
          ({ message }) => finish({ message }),
        ),
      delay,
    )
    return () => {
      isCurrent = false
      clearTimeout(timer)
    }
  }, [request])
  return result.request === request ? result : {}
}

// Like `useLoaded`, but the last result stays until the next arrives. The request is also repeated every `every` ms while
// the tab is visible, and after an action. Requests are at least `apart` ms apart, and never overlap.
export function usePolled(load, inputs, every, apart = 500) {
  const [result, setResult] = useState({})
  const poller = useRef({ startedAt: 0 }).current
  poller.load = load
  const schedule = () => {
    clearTimeout(poller.timer)
    if (!poller.isBusy && !poller.isStopped)
      poller.timer = setTimeout(poll, poller.isStale ? Math.max(0, poller.startedAt + apart - Date.now()) : every)
  }
  const poll = async () => {
    poller.startedAt = Date.now()
    poller.isStale = document.hidden
    poller.isBusy = true
    if (!document.hidden)
      setResult(
        await poller.load().then(
          (value) => ({ value }),
          ({ message }) => ({ message }),
        ),
      )
    poller.isBusy = false
    schedule()
  }
  useEffect(() => {
    Object.assign(poller, { isStale: true, isStopped: false })
    schedule()
    return () => {
      poller.isStopped = true
      schedule()
    }
  }, [...inputs, store.actions])
  return result
}

// Like `usePolled`, for data without a history. The result has no `value` in the past, or if it is stale. `last` always has it.
export function useCurrent(load, inputs, every) {
  const { value: answer, message } = usePolled(async () => ({ last: await load(), time: Date.now() }), inputs, every)
  if (!answer) return { message }
  const { last, time } = answer
  if (store.past) return { last, message: 'the cluster keeps no history of it.' }
  if (Date.now() - time > STALE_POLLS * every) return { last, message: 'the last answer is out of date.' }
  return { last, value: last }
}

export function CopyButton({ text }) {
  const [copied, setCopied] = useState(false)
  const copy = async () => {
    await navigator.clipboard.writeText(text)
    setCopied(true)
    setTimeout(() => setCopied(false), COPIED_MS)
  }
  return html`<button type="button" onClick=${copy}>${copied ? 'Copied' : 'Copy'}</button>`
}

export const CommandLine = ({ text }) => html`<div class="command-line"><code>${text}</code><${CopyButton} text=${text} /></div>`

export function save(name, text) {
  const link = Object.assign(document.createElement('a'), { download: name, href: URL.createObjectURL(new Blob([text])) })
  link.click()
  setTimeout(() => URL.revokeObjectURL(link.href), 60000)
}

export const Choice = ({ label, options, value, onChange }) =>
  html`<label>${label} <select onChange=${(event) => onChange(event.target.value)}>
    ${options.map((option) => html`<option key=${option} value=${option} selected=${option === value}>${option}</option>`)}
  </select></label>`

export const Filter = ({ value, onChange }) =>
  html`<input class="filter" type="search" placeholder="Filter" aria-label="Filter" value=${value} onInput=${(event) => onChange(event.target.value)} />`

// Whether every word of a filter occurs in one of the texts.
export const matches = (filter, ...texts) =>
  filter.split(/\s+/).every((word) => !word || texts.join(' ').toLowerCase().includes(word.toLowerCase()))

// The width of an element, as it changes.
export function useWidth() {
  const ref = useRef()
  const [width, setWidth] = useState(0)
  useEffect(() => {
    const observer = new ResizeObserver(([{ contentRect }]) => setWidth(Math.floor(contentRect.width)))
    observer.observe(ref.current)
    return () => observer.disconnect()
  }, [])
  return [ref, width]
}

const SIZE = 9
const STEP = 12
const DRAW_ORDER = ['ok', 'done', 'new', 'warn', 'bad']

const square = (index, perRow) =>
  `M${(index % perRow) * STEP + 0.5} ${Math.floor(index / perRow) * STEP + 0.5}h${SIZE}v${SIZE}h-${SIZE}z`

// Pods as squares, with one SVG path per level so that thousands are fast. The pods of the workload `lit` are highlighted.
export function Squares({ pods, width, lit, onPoint }) {
  const perRow = Math.max(1, Math.floor((width + STEP - SIZE) / STEP))
  const paths = { ok: '', done: '', new: '', warn: '', bad: '', lit: '' }
  pods.forEach((pod, index) => {
    paths[pod.level] += square(index, perRow)
    if (lit && pod.workload === lit) paths.lit += square(index, perRow)
  })
  const podAt = ({ offsetX, offsetY }) =>
    offsetX % STEP <= SIZE + 1 ? pods[Math.floor(offsetY / STEP) * perRow + Math.floor(offsetX / STEP)] : null
  const unhealthy = pods.filter((pod) => pod.level === 'bad' || pod.level === 'warn').length
  return html`<svg
    class="squares"
    width=${Math.min(perRow, pods.length) * STEP}
    height=${Math.ceil(pods.length / perRow) * STEP}
    role="img"
    aria-label=${`${pods.length} pods${unhealthy ? `, ${unhealthy} unhealthy` : ''}`}
    onPointerMove=${(event) => onPoint?.(podAt(event), event)}
    onPointerLeave=${() => onPoint?.(null)}
    onClick=${(event) => podAt(event)?.name && (location.hash = hrefOf(podAt(event)))}
  >
    ${[...DRAW_ORDER, 'lit'].map((level) => paths[level] && html`<path class=${level} d=${paths[level]} />`)}
  </svg>`
}

// The tooltip of a pod's square.
export const Tip = ({
  pod,
  x,
  y,
}) => html`<div class="tip" style=${{ left: Math.min(x + 12, innerWidth - 280), top: y + (y > innerHeight - 110 ? -64 : 16) }}>
  <strong>${pod.name}</strong><span>${pod.namespace} · ${pod.word}${pod.restarts ? ` · ${pod.restarts} restarts` : ''}</span>
</div>`

export const Section = ({ title, note, tools, children }) =>
  html`<section class="card" aria-label=${title}>
    <header><h2>${title}${note && html` <small>${note}</small>`}</h2>${tools}</header>
    ${children}
  </section>`

// A message, with its parts in backticks set as code.
export const withCode = (text) => text.split(/`([^`]+)`/).map((part, index) => (index % 2 ? html`<code>${part}</code>` : part))

// A message in place of a table that is empty or forbidden.
export const Note = ({ children }) => html`<p class="note">${typeof children === 'string' ? withCode(children) : children}</p>`

// A note that explains why one of the kinds cannot be listed, or undefined if all can.
export function refusal(view, ...kinds) {
  const refused = kinds.map((kind) => view.of[kind]).find((collection) => collection.state === 'refused')
  return refused && html`<${Note}>${refused.message}<//>`
}
