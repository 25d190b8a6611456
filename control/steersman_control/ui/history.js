// An object's history: the time, actor, cause and changed fields of each write.

import { html, useEffect, useState } from './vendor/htm-preact.js'
import { canAct, openUndo } from './actions/dialog.js'
import { call } from './api.js'
import { clockTime, fullTime } from './format.js'
import { Note } from './parts.js'
import { mayOn } from './permissions.js'
import { store, travel } from './store.js'

const MAX_ENTRIES = 300 // writes, most of which are usually status updates
const DEBOUNCE_MS = 500 // writes within it are fetched together
const MAX_VALUE_LENGTH = 160 // characters of a value
const VERBS = { ADDED: 'created it', MODIFIED: 'changed it', DELETED: 'deleted it' }
const UNDO_VERBS = { ADDED: 'delete', MODIFIED: 'patch', DELETED: 'create' }

// Fields that controllers and agents keep up to date.
const STATUS = /^status\b|^metadata\.annotations(\[deployment\.kubernetes\.io\/[\w-]+\])$/
const isBookkeeping = ({ path, before, after }) =>
  STATUS.test(path) ||
  (path === 'metadata.annotations' && !before && /^\{"deployment\.kubernetes\.io\/revision":"\d+"\}$/.test(after))

// The entries with the changes that are worth showing. The times in a condition change with everything else in it.
const relevant = (entries, withStatus) =>
  entries
    .map((entry) => ({
      ...entry,
      changes: (entry.changes || []).filter((change) =>
        withStatus ? !/\.last\w+Time$/.test(change.path) : !isBookkeeping(change),
      ),
    }))
    .filter((entry) => entry.kind !== 'MODIFIED' || entry.beforeForgotten || entry.changes.length > 0)

const truncate = (text) =>
  text === undefined || text === '' ? '(none)' : text.length > MAX_VALUE_LENGTH ? `${text.slice(0, MAX_VALUE_LENGTH)}…` : text

// "user:alice/kubectl" is alice, "node:node-1" the node, anything else a part of the control plane.
function actorName(actor) {
  const [, kind, name] = /^(\w+):(?:system:serviceaccount:)?([^/]+)/.exec(actor || 'the control plane') || [
    null,
    '',
    actor || 'the control plane',
  ]
  return kind === 'user' || !kind ? name : `${kind} ${name}`
}

export function History({ object, hidden }) {
  const { apiVersion, kind, metadata } = object
  const [response, setResponse] = useState(null)
  const [withStatus, setWithStatus] = useState(false)
  const [message, setMessage] = useState('')
  useEffect(() => {
    const read = () =>
      call('history', { apiVersion, kind, namespace: metadata.namespace || '', name: metadata.name, limit: MAX_ENTRIES }).then(
        setResponse,
        (error) => (setResponse(null), setMessage(error.message)),
      )
    const timer = setTimeout(read, response ? DEBOUNCE_MS : 0)
    return () => clearTimeout(timer)
  }, [metadata.uid, metadata.resourceVersion, store.actions])
  if (!response) return html`<${Note}>${message || 'Loading…'}<//>`
  const until = store.past?.time ?? Infinity
  const entries = (response.entries || []).filter((entry) => Date.parse(entry.time) <= until)
  const statusUpdates = relevant(entries, true).length - relevant(entries, false).length
  return html`<div class="choices">
    <label>
      <input type="checkbox" checked=${withStatus} onChange=${() => setWithStatus(!withStatus)} /> Show status updates (${statusUpdates})
    </label>
  </div>
  <div class="scroll"><ol class="history">
    ${relevant(entries, withStatus).map(
      (entry) => html`<li key=${entry.revision}>
          <button
            type="button"
            title=${`Show the cluster as of ${fullTime(entry.time)}`}
            onClick=${() => travel(Date.parse(entry.time) + 1)}
          >${clockTime(entry.time)}</button>
          <div>
            <p><strong>${actorName(entry.cause?.actor)}</strong> ${VERBS[entry.kind] || VERBS.ADDED}${
              entry.chain?.some((link) => link.actor !== entry.cause?.actor) &&
              html`<span class="faint"> caused by ${entry.chain
                .map((link) => actorName(link.actor))
                .filter((name, index, all) => name !== all[index - 1])
                .join(' ‹ ')}</span>`
            }${
              canAct() &&
              entry.cause?.actor?.startsWith('user:') &&
              mayOn(UNDO_VERBS[entry.kind] || UNDO_VERBS.ADDED, object) &&
              html`<button type="button" class="more" onClick=${() => openUndo(Number(entry.revision))}>Undo</button>`
            }</p>
            ${
              entry.changes.length > 0 &&
              html`<dl>
              ${entry.changes.map(
                ({ path, before, after }) => html`<div>
                  <dt>${path}</dt>
                  <dd>${hidden ? 'changed' : html`<del>${truncate(before)}</del> → <ins>${truncate(after)}</ins>`}</dd>
                </div>`,
              )}
            </dl>`
            }
            ${entry.beforeForgotten && html`<p class="faint">The previous version is no longer in the history.</p>`}
          </div>
        </li>`,
    )}
  </ol>
  ${
    response.more
      ? html`<${Note}>To see older changes, run: steer history ${kind.toLowerCase()}/${/^[\w.:-]+$/.test(metadata.name) ? metadata.name : 'NAME'}<//>`
      : html`<${Note}>The history begins at ${fullTime(response.oldestTime)}.<//>`
  }</div>`
}
