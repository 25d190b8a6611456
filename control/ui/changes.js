// What people changed last; the writes of one command are one change.

import { html, useEffect, useState } from './vendor/htm-preact.js'
import { get } from './api.js'
import { Age, Section } from './parts.js'
import { hrefOfText } from './route.js'
import { store } from './store.js'

const SHOWN = 5
const EVERY_MS = 15000

export function Changes() {
  const [found, setFound] = useState([])
  const asked = new URLSearchParams({ limit: SHOWN, namespace: store.namespace })
  useEffect(() => {
    let left = false
    const look = () =>
      document.hidden ||
      get(`/changes?${asked}`).then(
        (all) => left || setFound(all),
        () => {},
      )
    look()
    const looking = setInterval(look, EVERY_MS)
    return () => {
      left = true
      clearInterval(looking)
    }
  }, [store.namespace])
  const now = store.now()
  const shown = found.filter(({ time }) => Date.parse(time) <= now)
  return (
    shown.length > 0 &&
    html`<${Section} title="Recent changes by users">
      <ol class="latest">
        ${shown.map(
          (one) => html`<li key=${one.revision}>
            <${Age} since=${Date.parse(one.time)} />
            ${one.object
              ? html`<a class="name" href=${hrefOfText(one.object, store.namespace || 'default')} title=${one.text}>
                  ${one.text}
                </a>`
              : html`<span class="name" title=${one.text}>${one.text}</span>`}
          </li>`,
        )}
      </ol>
    <//>`
  )
}
