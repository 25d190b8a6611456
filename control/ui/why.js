// Explains an object's state with the answer of `steer why` and its supporting findings.

import { html, useEffect, useRef, useState } from './vendor/htm-preact.js'
import { get } from './api.js'
import { apiPath } from './discovery.js'
import { Age, Mark } from './parts.js'
import { hrefOfText } from './route.js'
import { scope, store } from './store.js'

const DEBOUNCE_MS = 300 // changes within it are asked about together
const CAUSES_EVERY_MS = 30000 // the member examines every workload for it
const CAUSES_APART_MS = 5000 // at least, when the symptoms keep changing
const SHOWN_CAUSES = 8
const LEVELS = { wrong: 'bad', waiting: 'new', fine: 'ok', gone: 'done', unknown: 'new' }

export function Why({ parts, object, about, pods }) {
  const [result, setResult] = useState(null)
  const { resourceVersion, namespace } = object.metadata
  const podStates = pods.map((pod) => pod.word + pod.ready).join() // a pod can fail without a change to its workload
  const at = store.past?.revision || ''
  useEffect(() => {
    const stopping = new AbortController()
    const ask = () =>
      get(`/why${apiPath(parts)}${at && `?at=${at}`}`, { signal: stopping.signal }).then(
        setResult,
        (error) => error.name === 'AbortError' || setResult(null),
      )
    const timer = setTimeout(ask, result ? DEBOUNCE_MS : 0)
    return () => {
      clearTimeout(timer)
      stopping.abort()
    }
  }, [resourceVersion, at, podStates])
  if (!result) return about?.message && html`<p class=${`why ${about.level}`}>${about.message}</p>`
  return html`<section class="why">
    <p><${Mark} level=${LEVELS[result.state] || 'new'} /><span>${result.answer}</span></p>
    <${Findings} items=${result.findings} namespace=${namespace} />
    ${
      result.hidden?.length > 0 &&
      html`<p class="faint">This answer may be incomplete: you have no permission to read ${result.hidden.join(', ')}.</p>`
    }
  </section>`
}

// The answer of `steer why` without an object, or null while there is none. It is asked again when `symptoms` change.
export function useCauses(symptoms) {
  const [causes, setCauses] = useState(null)
  const query = new URLSearchParams({
    namespace: store.live.of.pods.limited ? scope() : store.namespace,
    at: store.past?.revision || '',
  })
  const requestedAt = useRef(0) // the time of the last request
  useEffect(() => {
    const stopping = new AbortController()
    let timer = 0
    const ask = async () => {
      requestedAt.current = Date.now()
      const answer = document.hidden ? undefined : await get(`/why?${query}`, { signal: stopping.signal }).catch(() => null)
      if (stopping.signal.aborted) return
      if (answer !== undefined) setCauses(answer && { ...answer, query: String(query) })
      timer = setTimeout(ask, CAUSES_EVERY_MS)
    }
    timer = setTimeout(ask, Math.max(DEBOUNCE_MS, requestedAt.current + CAUSES_APART_MS - Date.now()))
    return () => {
      clearTimeout(timer)
      stopping.abort()
    }
  }, [String(query), symptoms])
  return causes?.query === String(query) ? causes : null
}

export const Causes = ({ causes }) =>
  html`<section class="why causes" aria-label="Root causes">
    <h2>Root causes <small>${causes.answer}</small></h2>
    <p class="faint">This counts causes, not objects. Several objects can share a cause, and some problems do not show in any status.</p>
    <${Findings} items=${causes.findings.slice(0, SHOWN_CAUSES)} namespace="" />
    ${causes.findings.length > SHOWN_CAUSES && html`<p class="faint">To see all of them, run <code>steer why</code>.</p>`}
  </section>`

const Findings = ({ items, namespace }) =>
  items?.length > 0 &&
  html`<ul class="findings">
    ${items.map(
      (finding) => html`<li>
        ${finding.object ? html`<a href=${hrefOfText(finding.object, namespace)}>${finding.text}</a>` : finding.text} ${
          finding.time && html`<${Age} since=${Date.parse(finding.time)} ago />`
        }
        <${Findings} items=${finding.findings} namespace=${namespace} />
      </li>`,
    )}
  </ul>`
