// The records of problems, as `steer why --since` lists them.

import { html, useState } from './vendor/htm-preact.js'
import { get } from './api.js'
import { fullTime, span } from './format.js'
import { Icon } from './icons.js'
import { Age, Choice, CommandLine, Filter, Mark, Note, Section, matches, useParameter, usePolled } from './parts.js'
import { hrefOf } from './route.js'
import { sorted } from './sorting.js'
import { store } from './store.js'

const POLL_MS = 30000
const MAX_SHOWN = 300
const PERIODS = { '12h': 'Last 12 hours', '1d': 'Last day', '7d': 'Last 7 days', '30d': 'Last 30 days' }

const label = ({ kind, name }) => `${kind} ${name}`
const affectedIn = ({ namespace, affected = ['objects'] }) => `${affected.join(', ')} in namespace ${namespace}`
const lastedMs = ({ start, end }) => (end ? Date.parse(end) : store.now()) - Date.parse(start)
const textOf = ({ object, namespace, reasons = [] }) => [label(object), namespace, ...reasons].join(' ')

// label: (records) => them in that order. The server sends the newest first.
const ORDERS = {
  Newest: (records) => records,
  Longest: (records) => sorted(records, lastedMs, true),
  'Most frequent': (records) => sorted(records, (record) => record.count, true),
  Name: (records) => sorted(records, (record) => record.object.name, false),
}

// A record has the start and the end of a problem's latest occurrence. Of earlier ones, it has only the first start.
function asOfSelectedTime(record) {
  const isLater = (time) => Boolean(store.past) && Date.parse(time) > store.past.time
  if (isLater(record.firstStart)) return []
  if (isLater(record.start)) return { ...record, start: record.firstStart, end: record.firstStart, count: 1, isEndUnknown: true }
  return isLater(record.end) ? { ...record, end: '' } : record
}

export function ProblemHistory() {
  const [filter, setFilter] = useParameter('filter', 'filter of problems')
  const [order, setOrder] = useParameter('order', 'order of problems', 'Newest')
  const [since, setSince] = useState('7d')
  const query = String(new URLSearchParams({ namespace: store.namespace, since }))
  const { value, message } = usePolled(() => get(`/problems?${query}`), [query], POLL_MS)
  const records = (value?.records || []).flatMap(asOfSelectedTime)
  const shown = (Object.hasOwn(ORDERS, order) ? ORDERS[order] : ORDERS.Newest)(records.filter((record) => matches(filter, textOf(record))))
  const full = (value?.full || []).map((name) => (name ? `namespace ${name}` : 'cluster-scoped objects'))
  const period = html`<select aria-label="Period" onChange=${({ target }) => setSince(target.value)}>
    ${Object.entries(PERIODS).map(([age, text]) => html`<option value=${age} selected=${age === since}>${text}</option>`)}
  </select>`
  return html`<div class="scroll overview">
    <div class="title">
      <h1>Problem history</h1>
      <${Filter} value=${filter} onChange=${setFilter} />
      <${Choice} label="Sort by" options=${Object.keys(ORDERS)} value=${order} onChange=${setOrder} />
    </div>
    <${Section} title="Recorded problems" note=${value && (filter ? `${shown.length} of ${records.length}` : String(records.length))} tools=${period}>
      ${message && html`<p class="bad" role="alert">${message}</p>`}
      ${full.length > 0 && html`<${Note}>Problems may be missing, because the records are at their limit for ${full.join(', ')}.<//>`}
      ${value && !records.length && html`<${Note}>No problem that you may see was recorded in this period.<//>`}
      ${shown.length > MAX_SHOWN && html`<${Note}>These are the first ${MAX_SHOWN}. Use the filter to see others.<//>`}
      ${shown.slice(0, MAX_SHOWN).map((record) => html`<${RecordRow} key=${keyOf(record)} record=${record} />`)}
    <//>
  </div>`
}

const duration = ({ start, end }) => (end ? end !== start && `lasted ${span(Date.parse(end) - Date.parse(start))}` : 'ongoing')
const keyOf = ({ namespace, object, firstStart }) => `${namespace}/${label(object)}/${firstStart}`

function RecordRow({ record }) {
  const { object, namespace, start, end, count, change, command, reasons = [], warnings = [], effects = [] } = record
  const affected = [...(record.affected ? [record] : []), ...effects]
  return html`<details class="problem-row">
    <summary>
      <${Mark} level=${end ? 'done' : 'bad'} />
      <span>
        <strong>${label(object)}${namespace && ` in ${namespace}`}</strong>
        <span class="cause">
          ${reasons.join(', ')} · <${Age} since=${Date.parse(start)} ago />${duration(record) && ` · ${duration(record)}`}
        </span>
      </span>
      ${count > 1 && html`<small class="pill">${count} times</small>`}<${Icon} name="chevron" />
    </summary>
    <div class="diagnosis">
      <dl>
        <dt>Start</dt><dd>${localTime(start)}</dd>
        ${end && !record.isEndUnknown && html`<dt>End</dt><dd>${localTime(end)}</dd>`}
        ${count > 1 && html`<dt>First</dt><dd>${localTime(record.firstStart)}</dd>`}
        ${warnings.length > 0 && html`<dt>Warnings</dt><dd>${warnings.join(', ')}</dd>`}
        ${change && html`<dt>Change</dt><dd>${change.author} ${change.verb} ${label(change.object)} at ${localTime(change.time)}</dd>`}
        ${affected.length > 0 && html`<dt>Affected</dt><dd>${affected.map((effect) => html`<p>${affectedIn(effect)}</p>`)}</dd>`}
        ${command && html`<dt>Log</dt><dd><${CommandLine} text=${command} /></dd>`}
      </dl>
      <div class="actions"><a class="button" href=${hrefOf(object)}>Open ${object.kind}</a></div>
    </div>
  </details>`
}

const localTime = (time) => fullTime(Date.parse(time))
