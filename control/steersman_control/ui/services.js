// Services, with their addresses and endpoints.

import { html } from './vendor/htm-preact.js'
import { services } from './cluster.js'
import { plural } from './format.js'
import { List, NAME, listed, marked } from './list.js'
import { Name, Squares, refusal } from './parts.js'

const MAX_DRAWN_ENDPOINTS = 24 // pods that get a line of their own
const MAX_SQUARES = 240 // in the list
const SQUARES_PX = 180

// A Service's addresses, external ones first, as [address, type].
export function entries({ name, namespace, type, address, outside, externalName, ports, routes }) {
  const addresses = routes.map((route) => [route.url, 'Ingress'])
  for (const { port, nodePort } of ports) {
    for (const host of outside) addresses.push([`${host}:${port}`, 'load balancer'])
    if (nodePort) addresses.push([`any node:${nodePort}`, 'node port'])
  }
  for (const { port, protocol } of ports)
    addresses.push([
      `${address || `${name}.${namespace}`}:${port}${protocol === 'TCP' ? '' : `/${protocol.toLowerCase()}`}`,
      type === 'Headless' ? 'headless' : 'cluster IP',
    ])
  if (type === 'Headless' && !ports.length) addresses.push([`${name}.${namespace}`, 'headless'])
  if (externalName) addresses.push([externalName, 'external name'])
  return addresses
}

const target = ({ ports, targets }) =>
  (targets.length ? targets : ports.map((port) => port.target)).map((port) => `:${port}`).join(' ')

const addressList = (service) =>
  html`<ul>
    ${entries(service).map(([address, type]) => html`<li><span><code>${address}</code> <span class="kind">${type}</span></span></li>`)}
  </ul>`

function endpointSummary({ message, level, type, endpoints, ready }) {
  if (message) return html`<span class=${level}>${message}</span>`
  if (!endpoints.length) return type !== 'ExternalName' && html`<span class="faint">no selector, no endpoints</span>`
  const count = ready === endpoints.length ? plural(ready, endpoints[0].pod ? 'pod' : 'address') : `${ready} of ${endpoints.length} ready`
  return html`<span class="ends">
    <${Squares} pods=${endpoints.slice(0, MAX_SQUARES).map(asPod)} width=${SQUARES_PX} /><span class="faint">${count}</span>
  </span>`
}

const COLUMNS = [
  NAME,
  { label: 'Addresses', value: (service) => entries(service)[0]?.[0], cell: addressList },
  { label: 'Target', value: target },
  { label: 'Endpoints', value: (service) => service.ready, cell: endpointSummary },
]

export function Services({ view, inside }) {
  const unknown = refusal(view, 'endpointSlices')
  return html`<${List}
    title="Services" ...${listed(view.of.services, services(view).filter(inside))} keyOf=${(service) => service.uid}
    columns=${unknown ? COLUMNS.slice(0, -1) : COLUMNS}
    keywords=${(service) => [...entries(service).flat(), service.message]} empty="No Services found."
  >${view.of.services.state === 'live' && unknown}<//>`
}

const asPod = (endpoint) => ({
  kind: 'Pod',
  namespace: '',
  name: endpoint.pod,
  level: endpoint.ready ? 'ok' : 'warn', // for an address that is not a pod's
  ...endpoint.object,
})

// Curves from the middle of one edge to equally high rows at the other. `levels` has one entry for each row.
function Fan({ levels, opensLeft }) {
  const curve = (level, index) => {
    const row = (100 * (index + 0.5)) / levels.length
    const [from, to] = opensLeft ? [row, 50] : [50, row]
    return html`<path class=${level} d=${`M0 ${from}C50 ${from} 50 ${to} 100 ${to}`} />`
  }
  return html`<svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">${levels.map(curve)}</svg>`
}

function Endpoint({ endpoint, namespace }) {
  const { pod, address, node } = endpoint
  const name = pod ? html`<${Name} object=${{ kind: 'Pod', namespace, name: pod }} plain />` : html`<code>${address}</code>`
  return html`<li>${marked(asPod(endpoint).level, html`${name} <span class="faint">${node}</span>`)}</li>`
}

// A diagram of one Service, from its addresses to its endpoints.
export function Way({ service }) {
  const endpoints = service.endpoints.slice(0, MAX_DRAWN_ENDPOINTS)
  const undrawn = service.endpoints.length - endpoints.length
  return html`<div class="way-drawing">
      ${addressList(service)}
      <${Fan} levels=${entries(service).map(() => 'ok')} opensLeft />
      <strong title="Target ports">${target(service)}</strong>
      <${Fan} levels=${endpoints.map((endpoint) => (endpoint.ready ? 'ok' : 'bad'))} />
      <ul>${endpoints.map((endpoint) => html`<${Endpoint} endpoint=${endpoint} namespace=${service.namespace} />`)}</ul>
    </div>
    ${service.message && html`<p class=${service.level}>${service.message}</p>`}
    ${undrawn > 0 && html`<p class="note">and ${undrawn} more</p>`}`
}
