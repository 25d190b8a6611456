// The list of events, newest first.

import { html, useState } from './vendor/htm-preact.js'
import { events } from './cluster.js'
import { Age, Name, Note, refusal } from './parts.js'
import { Rows } from './rows.js'

const COLUMNS = [
  { label: 'Last seen', sort: (event) => event.time },
  { label: 'Reason', sort: (event) => event.reason },
  { label: 'Object', sort: (event) => event.about.name },
  { label: 'Message', sort: (event) => event.message },
  { label: 'Count', number: true, sort: (event) => event.count },
]

const cells = (event) => [
  html`<${Age} since=${event.time} />`,
  html`<span class=${event.level === 'warn' ? 'warn' : ''}>${event.reason}</span>`,
  html`<${Name} object=${event.about} /><span class="kind">${event.about.kind}</span>`,
  html`<span title=${event.message}>${event.message}</span>`,
  event.count > 1 ? event.count : '',
]

export const EventRows = ({ items }) =>
  html`<${Rows} kind="events" label="Events" rows=${items} columns=${COLUMNS} cells=${cells} keyOf=${(event) => event.uid} />`

export function Events({ view, inside }) {
  const [onlyWarnings, setOnlyWarnings] = useState(false)
  const all = events(view).filter(inside)
  const warnings = all.filter((event) => event.level === 'warn')
  const visible = onlyWarnings ? warnings : all
  return html`<div class="fill">
    <div class="title">
      <h1>Events <small>${all.length}</small></h1>
      <label>
        <input
          type="checkbox" checked=${onlyWarnings} onChange=${() => setOnlyWarnings(!onlyWarnings)}
        /> Warnings only (${warnings.length})
      </label>
    </div>
    ${refusal(view, 'events')} ${
      visible.length ? html`<${EventRows} items=${visible} />` : html`<${Note}>No recent events.<//>`
    }
  </div>`
}
