// The search box, which searches names, kinds, labels and addresses as the user types.

import { html, useEffect, useRef, useState } from './vendor/htm-preact.js'
import { search } from './cluster.js'
import { loadNames, namesOf } from './discovery.js'
import { List, NAME } from './list.js'
import { Note } from './parts.js'
import { href, hrefOf } from './route.js'
import { store } from './store.js'

const MAX_SUGGESTIONS = 10

function noResults(view) {
  const { searching, message, namespace } = namesOf(view)
  return searching ? 'Searching…' : `No matching kind, name, label or address${namespace && ` in namespace ${namespace}`}. ${message}`
}

export function Finder({ view }) {
  const [text, setText] = useState('')
  const [chosen, setChosen] = useState(-1)
  const [open, setOpen] = useState(false)
  const input = useRef()
  useEffect(() => {
    const listen = (event) => {
      if (event.key !== '/' || event.ctrlKey || event.metaKey || /INPUT|SELECT|TEXTAREA/.test(document.activeElement.tagName))
        return
      event.preventDefault()
      input.current.select()
      input.current.focus()
    }
    addEventListener('keydown', listen)
    return () => removeEventListener('keydown', listen)
  }, [])
  useEffect(() => void (open && loadNames(view)), [open, view])

  const all = open ? search(view, text) : []
  const suggestions = all.slice(0, MAX_SUGGESTIONS)
  const go = (hash) => {
    location.hash = hash
    setOpen(false)
    input.current.blur()
  }
  const onKeyDown = (event) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key]
    if (step) {
      event.preventDefault()
      setChosen(Math.max(-1, Math.min(suggestions.length - 1, chosen + step)))
    } else if (event.key === 'Enter' && text.trim())
      go(
        suggestions[chosen]
          ? hrefOf(suggestions[chosen])
          : suggestions.length === 1 && !namesOf(view).searching
            ? hrefOf(suggestions[0])
            : href(['search', text.trim()]),
      )
    else if (event.key === 'Escape') {
      event.stopPropagation()
      setOpen(false)
      input.current.blur()
    }
  }
  return html`<div
    class="finder"
    role="search"
    onfocusout=${(event) => event.currentTarget.contains(event.relatedTarget) || setOpen(false)}
  >
    <input
      ref=${input}
      type="search"
      placeholder="Search   /"
      aria-label="Search names, labels and addresses"
      role="combobox"
      aria-expanded=${suggestions.length > 0}
      aria-controls="found"
      aria-activedescendant=${chosen >= 0 ? `found-${chosen}` : null}
      autocomplete="off"
      spellcheck=${false}
      value=${text}
      onFocus=${() => setOpen(true)}
      onInput=${(event) => (setText(event.target.value), setChosen(-1), setOpen(true))}
      onKeyDown=${onKeyDown}
    />
    ${
      open &&
      text.trim() &&
      html`<ul id="found" role="listbox" aria-label="Search results" onMouseDown=${(event) => event.preventDefault()}>
      ${suggestions.map(
        (object, index) => html`<li
          id=${`found-${index}`}
          role="option"
          aria-selected=${index === chosen}
          onClick=${() => go(hrefOf(object))}
        >
          <span class="faint">${object.kind}</span>
          <span class="name">${object.namespace && html`<span class="faint">${object.namespace}/</span>`}${object.name}</span>
        </li>`,
      )}
      <li class="faint" role="presentation">
        ${all.length > MAX_SUGGESTIONS ? `Press Enter to show all ${all.length}` : all.length && !namesOf(view).searching ? '' : noResults(view)}
      </li>
    </ul>`
    }
  </div>`
}

const COLUMNS = [
  NAME,
  { label: 'Kind', value: (object) => object.kind },
  { label: 'Status', value: (object) => object.word },
  { label: 'Address', value: (object) => object.address, cell: ({ address }) => address && html`<code>${address}</code>` },
]

export function Found({ view, text }) {
  useEffect(() => void loadNames(view), [text, view, view.of.pods.limited && store.namespace])
  const rows = search(view, text)
  const { searching, message } = namesOf(view)
  const incomplete = rows.length > 0 && (searching ? 'Searching…' : message)
  return html`<${List}
    title=${`“${text}”`} label=${`Search results for ${text}`} rows=${rows} columns=${COLUMNS}
    keyOf=${(object) => object.kind + object.uid} empty=${noResults(view)}
  >${incomplete && html`<${Note}>${incomplete}<//>`}<//>`
}
