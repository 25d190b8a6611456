// Why an object is as it is: the sentence that `steer why` says, and below it what that rests on.

import { html, useEffect, useState } from './vendor/htm-preact.js'
import { get } from './api.js'
import { Age, Mark } from './parts.js'
import { apiPath, hrefOfText } from './route.js'
import { store } from './store.js'

const SETTLED_MS = 300 // changes within it are asked about together
const LEVELS = { wrong: 'bad', waiting: 'new', fine: 'ok', gone: 'done', unknown: 'new' }

export function Why({ parts, object, about }) {
  const [found, setFound] = useState(null)
  const { resourceVersion, namespace } = object.metadata
  const at = store.past?.revision || ''
  useEffect(() => {
    const stopping = new AbortController()
    const ask = () =>
      get(`/why${apiPath(parts)}${at && `?at=${at}`}`, { signal: stopping.signal }).then(
        setFound,
        (error) => error.name === 'AbortError' || setFound(null),
      )
    const due = setTimeout(ask, found ? SETTLED_MS : 0)
    return () => {
      clearTimeout(due)
      stopping.abort()
    }
  }, [resourceVersion, at])
  if (!found) return about?.message && html`<p class=${`why ${about.level}`}>${about.message}</p>`
  return html`<section class="why">
    <p><${Mark} level=${LEVELS[found.state] || 'new'} /><span>${found.answer}</span></p>
    <${Findings} found=${found.findings} namespace=${namespace} />
    ${found.hidden?.length > 0 &&
    html`<p class="faint">This answer may be incomplete: you have no permission to read ${found.hidden.join(', ')}.</p>`}
  </section>`
}

const Findings = ({ found, namespace }) =>
  found?.length > 0 &&
  html`<ul class="findings">
    ${found.map(
      (one) => html`<li>
        ${one.object ? html`<a href=${hrefOfText(one.object, namespace)}>${one.text}</a>` : one.text} ${
          one.time && html`<${Age} since=${Date.parse(one.time)} ago />`
        }
        <${Findings} found=${one.findings} namespace=${namespace} />
      </li>`,
    )}
  </ul>`
