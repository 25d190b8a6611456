// A long table: only the rows in sight are in the document, so ten thousand scroll like ten.

import { html, useEffect, useRef, useState } from './vendor/htm-preact.js'

const HEIGHT = 30 // px of a row, as page.css has it
const SPARE = 12 // rows above and below those in sight
const STEP = 6 * HEIGHT // px that are scrolled before other rows are made

// columns: [{ label, hint?, number?, sort? }]; cells(row): one for each. `kind` names the widths in page.css; `whole`: few
// rows, which need no room of their own.
export function Rows({ rows, columns, cells, kind, label, keyOf, nested, whole }) {
  const box = useRef()
  const [top, setTop] = useState(0)
  const [room, setRoom] = useState(1000)
  const [sorted, setSorted] = useState(null)
  useEffect(() => {
    const seen = new ResizeObserver(() => setRoom(box.current.clientHeight))
    seen.observe(box.current)
    return () => seen.disconnect()
  }, [])

  let shown = rows
  if (sorted && !nested) {
    const { by, down } = sorted
    shown = [...rows].sort((a, b) => {
      const [x, y] = [columns[by].sort(a), columns[by].sort(b)]
      return (typeof x === 'string' ? x.localeCompare(y, undefined, { numeric: true }) : x - y) * (down ? -1 : 1)
    })
  }
  // Once in the direction that is of use, once the other way, then as it was.
  const sortBy = (by) => {
    const first = rows.length > 0 && typeof columns[by].sort(rows[0]) === 'number'
    setSorted(sorted?.by !== by ? { by, down: first } : sorted.down === first ? { by, down: !first } : null)
  }

  const first = whole ? 0 : Math.max(0, Math.min(Math.floor(top / HEIGHT), shown.length) - SPARE)
  const last = whole ? shown.length : Math.min(shown.length, Math.ceil((top + STEP + room) / HEIGHT) + SPARE)

  const focus = (index) => {
    const element = box.current
    const above = index * HEIGHT
    if (above < element.scrollTop) element.scrollTop = above
    else if (above + 2 * HEIGHT > element.scrollTop + element.clientHeight)
      element.scrollTop = above + 2 * HEIGHT - element.clientHeight
    setTop(Math.floor(element.scrollTop / STEP) * STEP)
    setTimeout(() => element.querySelector(`[data-index="${index}"] a`)?.focus({ preventScroll: true }), 30)
  }
  const onKeyDown = (event) => {
    const row = event.target.closest?.('[data-index]')
    if (!row || event.altKey || event.ctrlKey || event.metaKey) return
    const page = Math.max(1, Math.floor(room / HEIGHT) - 2)
    const step = { ArrowDown: 1, ArrowUp: -1, PageDown: page, PageUp: -page, Home: -shown.length, End: shown.length }[event.key]
    if (!step) return
    event.preventDefault()
    focus(Math.max(0, Math.min(shown.length - 1, Number(row.dataset.index) + step)))
  }

  return html`<div
    class="rows ${kind} ${whole ? 'whole' : ''}"
    ref=${box}
    role="table"
    aria-label=${label}
    aria-rowcount=${shown.length + 1}
    onScroll=${(event) => setTop(Math.floor(event.target.scrollTop / STEP) * STEP)}
    onKeyDown=${onKeyDown}
  >
    <div class="head row" role="row">
      ${columns.map(
        (
          { label: name, number, sort },
          by,
        ) => html`<span
          role="columnheader"
          class=${number ? 'number' : ''}
          aria-sort=${sorted?.by === by ? (sorted.down ? 'descending' : 'ascending') : null}
        >
          ${sort && !nested
            ? html`<button type="button" onClick=${() => sortBy(by)}>
                ${name}${sorted?.by === by && (sorted.down ? ' ↓' : ' ↑')}
              </button>`
            : name}
        </span>`,
      )}
    </div>
    <div role="rowgroup" style=${{ height: shown.length * HEIGHT, paddingTop: first * HEIGHT }}>
      ${shown.slice(first, last).map(
        (row, offset) => html`<div
          class="row ${row.inner ? 'inner' : ''}"
          role="row"
          key=${keyOf(row)}
          data-index=${first + offset}
          aria-rowindex=${first + offset + 2}
        >
          ${cells(row).map(
            (cell, index) => html`<span role="cell" class=${columns[index].number ? 'number' : ''}>${cell}</span>`
          )}
        </div>`,
      )}
    </div>
  </div>`
}
