// The list of events, newest first.

import { html, useState } from './vendor/htm-preact.js'
import { events } from './cluster.js'
import { List, ageColumn, listed, qualifiedName } from './list.js'
import { Name } from './parts.js'

const COLUMNS = [
  {
    label: 'Object',
    value: ({ about }) => `${qualifiedName(about)} ${about.kind}`,
    cell: ({ about }) => html`<span><span class="kind">${about.kind}</span> <${Name} object=${about} /></span>`,
  },
  {
    label: 'Reason',
    value: (event) => event.reason,
    cell: (event) => html`<span class=${event.level === 'warn' ? 'warn' : ''}>${event.reason}</span>`,
  },
  { label: 'Message', value: (event) => event.message },
  { label: 'Count', number: true, value: (event) => event.count, cell: (event) => event.count > 1 && event.count },
  ageColumn('Last seen', (event) => event.time),
]

export function Events({ view, inside }) {
  const [onlyWarnings, setOnlyWarnings] = useState(false)
  const all = events(view).filter(inside)
  const warnings = all.filter((event) => event.level === 'warn')
  const tools = html`<label>
    <input type="checkbox" checked=${onlyWarnings} onChange=${() => setOnlyWarnings(!onlyWarnings)} /> Warnings only (${warnings.length})
  </label>`
  return html`<${List}
    title="Events" ...${listed(view.of.events, onlyWarnings ? warnings : all)} columns=${COLUMNS} keyOf=${(event) => event.uid}
    tools=${tools} empty=${onlyWarnings ? 'No recent warnings.' : 'No recent events.'}
  />`
}
