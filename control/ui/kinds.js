// Every kind that the cluster serves, custom ones too, as tables that the server makes.

import { html, useEffect, useState } from './vendor/htm-preact.js'
import { get, socket } from './api.js'
import { Note } from './parts.js'
import { apiPath, href } from './route.js'
import { Rows } from './rows.js'
import { revisionQuery, store } from './store.js'

const DISCOVERY = 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList'
const TABLE = 'application/json;as=Table;v=v1;g=meta.k8s.io'
const SETTLED_MS = 300 // changes within it are fetched together

let known = null

// [{ group, version, plural, kind }], each kind in its preferred version.
async function kinds() {
  const found = await Promise.all(['/api', '/apis'].map((path) => get(path, { accept: DISCOVERY })))
  return found
    .flatMap((list) => list.items)
    .flatMap(({ metadata, versions }) => {
      const seen = new Set()
      return versions.flatMap(({ version, resources }) =>
        resources
          .filter(({ resource, verbs }) => verbs.includes('list') && !seen.has(resource) && seen.add(resource))
          .map(({ resource, responseKind, scope }) => ({
            group: metadata.name || 'core',
            version,
            plural: resource,
            kind: responseKind.kind,
            namespaced: scope === 'Namespaced',
          })),
      )
    })
}

export function Kinds({ parts }) {
  const [all, setAll] = useState(known || [])
  const [message, setMessage] = useState('')
  useEffect(() => {
    kinds().then(
      (found) => setAll((known = found)),
      (error) => setMessage(error.message),
    )
  }, [])
  if (parts.length)
    return html`<${Kind} parts=${parts} kind=${all.find((one) => one.group === parts[0] && one.plural === parts[2])} />`
  const groups = [...new Set(all.map((one) => one.group))]
  return html`<div class="scroll">
    <div class="title"><h1>All kinds <small>${all.length || ''}</small></h1></div>
    ${message && html`<${Note}>${message}<//>`}
    <div class="kinds">
      ${groups.map(
        (group) => html`<section key=${group}>
          <h2>${group}</h2>
          <ul>
            ${all.filter((one) => one.group === group)
              .map((one) => html`<li><a href=${href(['kinds', one.group, one.version, one.plural])}>${one.kind}</a></li>`)}
          </ul>
        </section>`,
      )}
    </div>
  </div>`
}

function Kind({ parts, kind }) {
  const [table, setTable] = useState(null)
  const [message, setMessage] = useState('')
  const namespaced = kind?.namespaced ?? true
  const path = apiPath([...parts, namespaced ? store.namespace : ''])
  const revision = store.past?.revision
  useEffect(() => {
    let wire
    let due = 0
    let gone = false
    const read = async () => {
      due = 0
      try {
        const found = await get(path + (revision ? revisionQuery(revision) : ''), { accept: TABLE })
        if (gone) return
        setTable(found)
        setMessage('')
        if (!wire && !revision) {
          wire = socket(`${path}?watch=1&resourceVersion=${found.metadata.resourceVersion || ''}`, 'watch')
          wire.onmessage = () => (due ||= setTimeout(read, SETTLED_MS))
          wire.onclose = () => gone || ((wire = null), (due ||= setTimeout(read, 5000)))
        }
      } catch (error) {
        if (!gone) setMessage(error.message)
      }
    }
    read()
    return () => {
      gone = true
      clearTimeout(due)
      wire?.close()
    }
  }, [path, revision])

  const title = html`<div class="title">
    <h1>${kind?.kind || parts[2]} <small>${table?.rows.length ?? ''}</small></h1>
    <a href=${href(['kinds'])}>All kinds</a>
  </div>`
  if (!table) return html`<div class="fill">${title}<${Note}>${message || 'Loading…'}<//></div>`
  const across = table.columnDefinitions.map((column, index) => ({ ...column, index })).filter((column) => column.priority === 0)
  const columns = across.map(({ name, index }) => ({ label: name, sort: (row) => row.cells[index] ?? '' }))
  if (table.rows.some((row) => row.object.metadata.namespace))
    columns.unshift({ label: 'Namespace', sort: (row) => row.object.metadata.namespace })
  const cells = (row) => {
    const { namespace, name } = row.object.metadata
    const found = across.map(({ index }) => String(row.cells[index] ?? ''))
    found[0] = html`<a class="name" href=${href(['object', ...parts, namespace || '-', name])}>${found[0]}</a>`
    return columns.length > across.length ? [namespace, ...found] : found
  }
  return html`<div class="fill">
    ${title} ${message && html`<${Note}>${message}<//>`}
    ${table.rows.length
      ? html`<${Rows}
          kind="any" label=${parts[2]} rows=${table.rows} columns=${columns} cells=${cells}
          keyOf=${(row) => row.object.metadata.uid || row.object.metadata.name}
        />`
      : html`<${Note}>No objects found.<//>`}
  </div>`
}
