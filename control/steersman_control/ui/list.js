// A page with a title, a filter and a table, and the columns that several lists share.

import { html } from './vendor/htm-preact.js'
import { Age, Filter, Mark, Name, Note, matches, useParameter } from './parts.js'
import { Rows } from './rows.js'

// The filter searches the columns whose values are text, `keywords(row)`, and labels as key=value.
// `rows` is undefined while they load. `message` says why there are none, and `empty` is shown if there is no such reason.
// `tools` follow the title, `actions` the filter, and the children come before the table. The rest is passed to `Rows`.
export function List({ title, label = title, rows, columns, keywords, message, empty, tools, actions, children, ...table }) {
  const [filter, setFilter] = useParameter('filter', `filter of ${label}`)
  const textsOf = (row) => [
    ...columns.map(({ value }) => value?.(row)).filter((value) => typeof value === 'string'),
    ...(keywords?.(row) || []),
    ...(filter.includes('=') ? Object.entries(row.labels || {}).map(([key, value]) => `${key}=${value}`) : []),
  ]
  const all = rows || []
  const shown = filter ? all.filter((row) => matches(filter, ...textsOf(row))) : all
  const count = filter ? `${shown.length} of ${all.length}` : all.length
  const note = all.length ? 'Nothing matches the filter.' : message || (rows ? empty : 'Loading…')
  return html`<div class="fill">
    <div class="title">
      <h1>${title} <small>${rows && count}</small></h1>
      ${tools}<${Filter} value=${filter} onChange=${setFilter} />${actions}
    </div>
    ${children}
    ${shown.length ? html`<${Rows} label=${label} rows=${shown} columns=${columns} isPage ...${table} />` : html`<${Note}>${note}<//>`}
  </div>`
}

// The `rows` and `message` of a list that shows a kind of the store. Until the kind is listed, its number is unknown.
export function listed(collection, rows) {
  const isKnown = collection.state === 'live' || rows.length > 0
  return { rows: isKnown ? rows : undefined, message: collection.message }
}

export const qualifiedName = ({ namespace, name }) => (namespace ? `${namespace}/${name}` : name)

export const marked = (level, content) => html`${level && html`<${Mark} level=${level} />`}<span>${content}</span>`

export const NAME = {
  label: 'Name',
  value: qualifiedName,
  cell: (object) => marked(object.level, html`<${Name} object=${object} />`),
}

// `time(row)` is in ms since 1970. The newest come first.
export const ageColumn = (label, time, ago) => ({
  label,
  number: true,
  value: time,
  cell: (row) => html`<${Age} since=${time(row)} ago=${ago} />`,
})
