// What became of an object: each write with when, who, what led to it, and the fields that it changed.

import { html, useEffect, useState } from './vendor/htm-preact.js'
import { call } from './api.js'
import { clockTime, fullTime } from './format.js'
import { Note } from './parts.js'
import { store, travel } from './store.js'

const SHOWN = 60 // writes
const LONGEST = 160 // characters of a value
const VERBS = { ADDED: 'created it', MODIFIED: 'changed it', DELETED: 'deleted it' }

// Without the times that every change of a condition changes, too.
const telling = (changes = []) => changes.filter(({ path }) => !/\.last\w+Time$/.test(path))

const short = (text) =>
  text === undefined || text === '' ? '(none)' : text.length > LONGEST ? `${text.slice(0, LONGEST)}…` : text

// "user:alice/kubectl" is alice, "node:node-1" the node, anything else a part of the control plane.
function who(actor) {
  const [, kind, name] = /^(\w+):(?:system:serviceaccount:)?([^/]+)/.exec(actor || 'the control plane') || [
    null,
    '',
    actor || 'the control plane',
  ]
  return kind === 'user' || !kind ? name : `${kind} ${name}`
}

export function History({ object, hidden }) {
  const { apiVersion, kind, metadata } = object
  const [found, setFound] = useState(null)
  const [message, setMessage] = useState('')
  useEffect(() => {
    call('history', { apiVersion, kind, namespace: metadata.namespace || '', name: metadata.name, limit: SHOWN }).then(
      setFound,
      (error) => setMessage(error.message),
    )
  }, [metadata.uid, metadata.resourceVersion])
  if (!found) return html`<${Note}>${message || 'Loading…'}<//>`
  const until = store.past?.time ?? Infinity
  return html`<div class="scroll"><ol class="history">
    ${found.entries
      .filter((entry) => Date.parse(entry.time) <= until)
      .map(
        (entry) => html`<li key=${entry.revision}>
          <button
            type="button"
            title=${`Show the cluster as of ${fullTime(entry.time)}`}
            onClick=${() => travel(Date.parse(entry.time) + 1)}
          >${clockTime(entry.time)}</button>
          <div>
            <p><strong>${who(entry.cause?.actor)}</strong> ${VERBS[entry.kind] || VERBS.ADDED}${
              entry.chain?.length > 0 &&
              html`<span class="faint"> caused by ${entry.chain
                .map((link) => who(link.actor))
                .filter((name, index, all) => name !== all[index - 1])
                .join(' ‹ ')}</span>`
            }</p>
            ${
              telling(entry.changes).length > 0 &&
              html`<dl>
              ${telling(entry.changes).map(
                ({ path, before, after }) => html`<div>
                  <dt>${path}</dt>
                  <dd>${hidden ? 'changed' : html`<del>${short(before)}</del> → <ins>${short(after)}</ins>`}</dd>
                </div>`
              )}
            </dl>`
            }
            ${entry.beforeForgotten && html`<p class="faint">The previous version is no longer in the history.</p>`}
          </div>
        </li>`,
      )}
  </ol>
  ${found.more
    ? html`<${Note}>To see older changes, run: steer history ${kind.toLowerCase()}/${metadata.name}<//>`
    : html`<${Note}>The history begins at ${fullTime(found.oldestTime)}.<//>`}</div>`
}
