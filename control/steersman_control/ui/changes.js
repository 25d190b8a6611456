// The recent changes by users. All writes of one command count as one change.

import { html } from './vendor/htm-preact.js'
import { call } from './api.js'
import { Age, Note, Section, usePolled } from './parts.js'
import { hrefOfText } from './route.js'
import { store } from './store.js'

const MAX_CHANGES = 5
const POLL_MS = 15000

export function Changes() {
  const query = { limit: MAX_CHANGES, namespace: store.namespace, at: store.past?.revision || '' }
  const { value: changes = [], message } = usePolled(() => call('changes', query), [query.namespace, query.at], POLL_MS)
  if (message) return html`<${Section} title="Recent changes by users"><${Note}>${message}<//><//>`
  return (
    changes.length > 0 &&
    html`<${Section} title="Recent changes by users">
      <ol class="latest">
        ${changes.map(
          (change) => html`<li key=${change.revision}>
            <${Age} since=${Date.parse(change.time)} />
            ${change.object
              ? html`<a class="name" href=${hrefOfText(change.object, store.namespace || 'default')}>
                  ${change.text}
                </a>`
              : html`<span class="name">${change.text}</span>`}
            ${change.findings?.length > 0 && html`<p class="others">and ${change.findings.length} more</p>`}
          </li>`,
        )}
      </ol>
    <//>`
  )
}
