// Lists of any kind, as tables that the server makes: one kind, a group of related kinds, or the index of all kinds.

import { html, useEffect, useState } from './vendor/htm-preact.js'
import { socket } from './api.js'
import { useUsedColumn } from './claims.js'
import { byName } from './cluster.js'
import { discover, discovery, listKind } from './discovery.js'
import { List, NAME, ageColumn, marked, qualifiedName } from './list.js'
import { Filter, Name, Note, matches, useParameter } from './parts.js'
import { offersList } from './permissions.js'
import { href } from './route.js'
import { revisionQuery, store } from './store.js'

const TABLE = 'application/json;as=Table;v=v1;g=meta.k8s.io'
const DEBOUNCE_MS = 300 // changes within it are fetched together
const RECONNECT_MS = 5000
const UNSET = '<unset>'
const PLACEHOLDERS = [UNSET, '<none>'] // the server's words for an empty cell

export function Kinds({ parts }) {
  useEffect(() => void discover(), [])
  const [filter, setFilter] = useParameter(parts.length ? '' : 'filter', 'filter of kinds')
  const { kinds, message } = discovery
  if (parts.length) {
    const kind = kinds.find(({ group, plural }) => group === parts[0] && plural === parts[2])
    if (kind) return html`<${tableOf(kind)} key=${parts.join()} kind=${{ ...kind, version: parts[1] }} title=${kind.kind} />`
    return html`<div class="fill">
      <${Note}>${message || (kinds.length ? `The cluster does not serve ${parts[2]}.` : 'Loading…')}<//>
    </div>`
  }
  const shown = kinds.filter(isOffered).filter(({ kind, plural, group }) => matches(filter, kind, plural, group))
  return html`<div class="scroll">
    <div class="title"><h1>All kinds <small>${shown.length || ''}</small></h1><${Filter} value=${filter} onChange=${setFilter} /></div>
    ${message && html`<${Note}>${message}<//>`}
    <div class="kinds">
      ${[...new Set(shown.map((kind) => kind.group))].map(
        (group) => html`<section key=${group}>
          <h2>${group}</h2>
          <ul>
            ${shown
              .filter((kind) => kind.group === group)
              .map((kind) => html`<li><a href=${href(['kinds', group, kind.version, kind.plural])}>${kind.kind}</a></li>`)}
          </ul>
        </section>`,
      )}
    </div>
  </div>`
}

const isOffered = ({ plural, group, namespaced }) => offersList(`${plural}.${group}`, namespaced)

const servedKinds = (members) =>
  members.map((member) => discovery.kinds.find(({ plural, group }) => `${plural}.${group}` === member)).filter(Boolean)

export const offeredKinds = (members) => servedKinds(members).filter(isOffered)

// A view with a tab for each of some kinds. `members` are "plural.group".
export const kindTabs = (view, title, members) =>
  function KindTabs({ parts }) {
    const served = servedKinds(members)
    const kinds = served.filter(isOffered)
    const selected = served.find((kind) => kind.plural === parts[0]) || kinds[0] || served[0]
    if (!selected) return html`<div class="fill"><${Note}>${discovery.message || 'Loading…'}<//></div>`
    const links = kinds.map(
      (kind) => html`<a href=${href([view, kind.plural])} aria-current=${kind === selected ? 'page' : null}>${kind.kind}</a>`,
    )
    const tabs = kinds.length > 1 && html`<nav class="tabs" aria-label="Kinds">${links}</nav>`
    return html`<${tableOf(selected)} key=${selected.plural} kind=${selected} title=${title} tabs=${tabs} />`
  }

function useTable(kind) {
  const [state, setState] = useState({})
  const revision = store.past?.revision
  useEffect(() => {
    let watch
    let timer = 0
    let cancelled = false
    const read = async () => {
      timer = 0
      try {
        const table = await listKind(kind, revision ? revisionQuery(revision) : '', TABLE)
        if (cancelled) return
        setState({ table })
        store.live.health.expire()
        if (watch || revision) return
        watch = socket(`${table.path}?watch=1&resourceVersion=${table.metadata.resourceVersion || ''}`, 'watch')
        watch.onmessage = () => (timer ||= setTimeout(read, DEBOUNCE_MS))
        watch.onclose = () => cancelled || ((watch = null), (timer ||= setTimeout(read, RECONNECT_MS)))
      } catch (error) {
        if (cancelled) return
        setState({ message: error.message })
        timer ||= setTimeout(read, RECONNECT_MS)
      }
    }
    read()
    return () => {
      cancelled = true
      clearTimeout(timer)
      watch?.close()
    }
  }, [store.namespace, revision])
  return state
}

const textOf = (cell) => (PLACEHOLDERS.includes(cell) ? '' : cell)

// The columns that `steer get` prints, without those that no row has set.
function columnsOf({ columnDefinitions = [], rows }) {
  const columns = []
  columnDefinitions.forEach(({ name, priority, type }, index) => {
    if (index === 0 || priority || rows.every(({ cells }) => cells[index] === UNSET)) return
    const value = ({ cells }) => textOf(cells[index])
    if (name === 'Age') columns.push(ageColumn(name, (row) => row.created)) // the server's text would not advance
    else columns.push({ label: name, number: type === 'integer' || type === 'number', value, cell: (row) => String(value(row) ?? '') || null })
  })
  return columns
}

// `extra` is a column of the dashboard's own, which follows the first of the server's.
function KindTable({ kind, title, tabs, extra }) {
  const { table, message } = useTable(kind)
  const apiVersion = kind.group === 'core' ? kind.version : `${kind.group}/${kind.version}`
  const rowOf = ({ cells, object: { metadata } }) => {
    const object = { apiVersion, kind: kind.kind, namespace: metadata.namespace || '', name: metadata.name }
    return { ...object, ...store.view.health.of(object), cells, labels: metadata.labels, created: Date.parse(metadata.creationTimestamp) }
  }
  const nameCell = (row) => {
    const target = href(['object', kind.group, kind.version, kind.plural, row.namespace || '-', row.name])
    return marked(row.level, html`<${Name} object=${row} target=${target} />`)
  }
  const rows = table && (table.rows || []).map(rowOf).sort(byName)
  const columns = [{ ...NAME, cell: nameCell }, ...(table ? columnsOf({ ...table, rows }) : [])]
  if (extra) columns.splice(2, 0, extra)
  return html`<${List}
    title=${title} label=${`${kind.plural}.${kind.group}`} tools=${tabs} rows=${rows} columns=${columns} keyOf=${qualifiedName}
    keywords=${(row) => row.cells} message=${message} empty=${`No ${kind.plural} found.`}
  />`
}

const ClaimTable = (properties) => html`<${KindTable} ...${properties} extra=${useUsedColumn()} />`

const tableOf = ({ group, plural }) => (group === 'core' && plural === 'persistentvolumeclaims' ? ClaimTable : KindTable)
