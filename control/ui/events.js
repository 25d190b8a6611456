// What controllers and agents tell, the newest first.

import { html, useState } from './vendor/htm-preact.js'
import { events } from './cluster.js'
import { Age, Name, Note, refusal } from './parts.js'
import { Rows } from './rows.js'

const COLUMNS = [
  { label: 'Last seen', sort: (one) => one.time },
  { label: 'Reason', sort: (one) => one.reason },
  { label: 'Object', sort: (one) => one.about.name },
  { label: 'Message', sort: (one) => one.message },
  { label: 'Count', number: true, sort: (one) => one.count },
]

const cells = (one) => [
  html`<${Age} since=${one.time} />`,
  html`<span class=${one.level === 'warn' ? 'warn' : ''}>${one.reason}</span>`,
  html`<${Name} one=${one.about} /><span class="kind">${one.about.kind}</span>`,
  html`<span title=${one.message}>${one.message}</span>`,
  one.count > 1 ? one.count : '',
]

export const EventRows = ({ found }) =>
  html`<${Rows} kind="events" label="Events" rows=${found} columns=${COLUMNS} cells=${cells} keyOf=${(one) => one.uid} />`

export function Events({ view, inside }) {
  const [onlyWarnings, setOnlyWarnings] = useState(false)
  const all = events(view).filter(inside)
  const warnings = all.filter((one) => one.level === 'warn')
  const shown = onlyWarnings ? warnings : all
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
      shown.length ? html`<${EventRows} found=${shown} />` : html`<${Note}>No events in the last hour.<//>`
    }
  </div>`
}
