// The graph of an Ingress' requests. The proxies count them, so drawing it sends none. See control/steersman_control/api/metrics/traffic.py.

import { html } from '../vendor/htm-preact.js'
import { call } from '../api.js'
import { Graph, MAX_RANGE_MS, MIN_RANGE_MS, UNITS } from '../graph.js'
import { Note, Section, usePolled } from '../parts.js'
import { store } from '../store.js'

const POLL_MS = 30000 // the distance between two samples

async function load({ namespace, name }, at) {
  const rates = await call('traffic', { namespace, name, ...(at && { end: Math.floor(at / 1000) }) })
  return { at, samples: rates.map(([seconds, rate]) => ({ time: seconds * 1000, highest: rate })) }
}

function Traffic({ samples }) {
  const to = Math.max(store.now(), samples.at(-1)?.time ?? 0)
  const shown = samples.filter(({ time }) => time >= to - MAX_RANGE_MS)
  if (shown.every(({ highest }) => highest === null))
    return html`<${Note}>The traffic is unknown: Prometheus has no request counts for this Ingress in the last hour.<//>`
  const from = Math.min(to - MIN_RANGE_MS, shown[0].time)
  return html`<div class="graphs">
    <${Graph} title="Requests per second" unit=${UNITS.number} curve="requests" samples=${shown} lines=${[]} from=${from} to=${to} />
  </div>`
}

export function TrafficGraph({ object: { metadata } }) {
  const at = store.past?.time
  const { value, message } = usePolled(() => load(metadata, at), [metadata.uid, at], POLL_MS)
  const note = message ? `The traffic is unknown: ${message}` : 'Loading…'
  return html`<${Section} title="Traffic">
    ${value && value.at === at ? html`<${Traffic} samples=${value.samples} />` : html`<${Note}>${note}<//>`}
  <//>`
}
