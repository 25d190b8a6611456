// A table that can be sorted. Its columns are as wide as their content, and text wraps if the window is too narrow.
//
// A column is { label, value, cell, number }. `value(row)` is what it is sorted by, and null if that is unknown. `cell(row)`
// is what it shows, by default the value. A `number` is aligned to the right, and sorted in descending order first.

import { html } from './vendor/htm-preact.js'
import { useParameter } from './parts.js'
import { sorted } from './sorting.js'
import { store } from './store.js'
import { useViewport } from './viewport.js'

const PAGE_ROWS = 15 // that Page Up and Page Down move by

// Clicks cycle through the column's first direction, the reverse, and unsorted.
function nextOrder(order, { label, number = false }) {
  if (order?.label !== label) return { label, isDescending: number }
  return order.isDescending === number ? { label, isDescending: !number } : null
}

function longestText(rows, { value }) {
  let longest = ''
  for (const row of rows) {
    const text = value?.(row)
    if (typeof text === 'string' && text.length > longest.length) longest = text
  }
  return longest
}

// `longest` gives the column the width of a text that may not be rendered, so that it does not change during scrolling.
function Heading({ column, order, setOrder, longest }) {
  const direction = order?.label === column.label ? (order.isDescending ? 'descending' : 'ascending') : null
  const arrow = { ascending: ' ↑', descending: ' ↓' }[direction]
  return html`<span role="columnheader" class=${column.number ? 'number' : ''} aria-sort=${direction}>
    ${column.value ? html`<button type="button" onClick=${() => setOrder(nextOrder(order, column))}>${column.label}${arrow}</button>` : column.label}
    ${longest && html`<span class="longest" aria-hidden="true" data-text=${longest}></span>`}
  </span>`
}

function Cell({ column: { label, value, cell = value, number }, row }) {
  return html`<span role="cell" data-label=${label} class=${number ? 'number' : ''}>${cell(row)}</span>`
}

// An order is written as the column's label, with a minus before it if it is descending.
function useOrder(parameter, name) {
  const [text, setText] = useParameter(parameter, name)
  const order = text ? { label: text.replace(/^-/, ''), isDescending: text.startsWith('-') } : null
  return [order, (next) => setText(next ? `${next.isDescending ? '-' : ''}${next.label}` : '')]
}

// `label` also names the table's order, which stays while the page is open. `innerRows(row)` are shown below a row.
// A table that `isPage` has its order in the address, and keeps its scroll position.
export function Rows({ label, rows, columns, keyOf = (_, index) => index, innerRows, isPage }) {
  const [order, setOrder] = useOrder(isPage ? 'order' : '', `order of ${label}`)
  const sortedBy = columns.find((column) => column.value && column.label === order?.label)
  const outer = sortedBy ? sorted(rows, sortedBy.value, order.isDescending) : rows
  const ordered = innerRows ? outer.flatMap((row) => [row, ...innerRows(row)]) : outer
  const keys = ordered.map(keyOf)
  const { box, onScroll, isPartial, first, last, above, below, focus } = useViewport(keys, isPage && `${label}/${store.namespace}`)

  const onKeyDown = (event) => {
    const row = event.target.closest?.('[data-index]')
    if (!row || event.altKey || event.ctrlKey || event.metaKey) return
    const step = { ArrowDown: 1, ArrowUp: -1, PageDown: PAGE_ROWS, PageUp: -PAGE_ROWS, Home: -Infinity, End: Infinity }[event.key]
    if (!step) return
    event.preventDefault()
    focus(Math.max(0, Math.min(ordered.length - 1, Number(row.dataset.index) + step)))
  }

  return html`<div
    class="rows" style=${`--columns: ${columns.length}`} ref=${box} role="table" aria-label=${label}
    aria-rowcount=${ordered.length + 1} onScroll=${onScroll} onKeyDown=${onKeyDown}
  >
    <div class="head row" role="row">
      ${columns.map(
        (column) => html`<${Heading} column=${column} order=${order} setOrder=${setOrder} longest=${isPartial && longestText(rows, column)} />`,
      )}
    </div>
    <div role="rowgroup">
      <div style=${{ height: above }}></div>
      ${ordered.slice(first, last).map(
        (row, offset) => html`<div
          class="row ${row.inner ? 'inner' : ''}" role="row" key=${keys[first + offset]}
          data-index=${first + offset} aria-rowindex=${first + offset + 2}
        >
          ${columns.map((column) => html`<${Cell} column=${column} row=${row} />`)}
        </div>`,
      )}
      <div style=${{ height: below }}></div>
    </div>
  </div>`
}
