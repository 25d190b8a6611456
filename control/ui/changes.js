// The recent changes by users. All writes of one command count as one change.

import { html } from './vendor/htm-preact.js'
import { get } from './api.js'
import { Age, Section, usePolled } from './parts.js'
import { hrefOfText } from './route.js'
import { store } from './store.js'

const MAX_CHANGES = 5
const POLL_MS = 15000

export function Changes() {
  const query = new URLSearchParams({ limit: MAX_CHANGES, namespace: store.namespace })
  const { value: changes = [] } = usePolled(() => get(`/changes?${query}`), [store.namespace], POLL_MS)
  const now = store.now()
  const visible = changes.filter(({ time }) => Date.parse(time) <= now)
  return (
    visible.length > 0 &&
    html`<${Section} title="Recent changes by users">
      <ol class="latest">
        ${visible.map(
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
