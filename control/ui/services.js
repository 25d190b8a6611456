// Services, with the way from an address to the pods that answer.

import { html } from './vendor/htm-preact.js'
import { services } from './cluster.js'
import { plural } from './format.js'
import { Mark, Name, Note, Squares, refusal } from './parts.js'
import { hrefOf } from './route.js'

const DRAWN = 24 // pods that get a line of their own

// The addresses at which a Service answers, those from outside first: [address, where it is good].
export function entries({ name, namespace, type, address, outside, externalName, ports, routes }) {
  const found = routes.map((route) => [route.url, 'Ingress'])
  for (const { port, nodePort } of ports) {
    for (const host of outside) found.push([`${host}:${port}`, 'load balancer'])
    if (nodePort) found.push([`any node:${nodePort}`, 'node port'])
  }
  for (const { port, protocol } of ports)
    found.push([
      `${address || `${name}.${namespace}`}:${port}${protocol === 'TCP' ? '' : `/${protocol.toLowerCase()}`}`,
      type === 'Headless' ? 'headless' : 'cluster IP',
    ])
  if (externalName) found.push([externalName, 'external name'])
  return found
}

const target = ({ ports, targets }) =>
  (targets.length ? targets : ports.map((one) => one.target)).map((port) => `:${port}`).join(' ')

export function Services({ view, inside }) {
  const all = services(view).filter(inside)
  return html`<div class="scroll">
    <div class="title"><h1>Services <small>${all.length}</small></h1></div>
    ${refusal(view, 'services')}
    ${!all.length && view.of.services.state !== 'refused' && html`<${Note}>No Services found.<//>`}
    <ul class="services">
      ${all.map(
        (one) => html`<li key=${one.uid}>
          <div class="who"><${Mark} level=${one.level} /><${Name} one=${one} /></div>
          <ul class="entries">
            ${entries(one).map(([address, where]) => html`<li><code>${address}</code> <span class="faint">${where}</span></li>`)}
          </ul>
          <span class="way" aria-label="routes to">${target(one)}</span>
          <div class="ends">
            ${
              one.message
                ? html`<span class=${one.level}>${one.message}</span>`
                : !one.endpoints.length
                  ? html`<span class="faint">${one.type === 'ExternalName' ? '' : 'no selector, no endpoints'}</span>`
                  : html`<${Squares} pods=${one.endpoints.slice(0, 240).map(asPod)} width=${240} />
                      <span class="faint">
                        ${one.ready === one.endpoints.length
                          ? plural(one.ready, one.endpoints[0].pod ? 'pod' : 'address')
                          : `${one.ready} of ${one.endpoints.length} ready`}
                      </span>`
            }
          </div>
        </li>`,
      )}
    </ul>
  </div>`
}

const asPod = (endpoint) => ({
  kind: 'Pod',
  namespace: '',
  name: endpoint.pod,
  ...endpoint.object,
  level: endpoint.ready ? 'ok' : 'warn',
})

// The same of one Service, as a drawing: who asks, the Service, its pods.
export function Way({ service }) {
  const asked = entries(service)
  const ends = service.endpoints.slice(0, DRAWN)
  const rows = Math.max(asked.length, ends.length, 1)
  const row = 26
  const height = rows * row
  const middle = height / 2
  const y = (index, count) => middle + (index - (count - 1) / 2) * row
  const curve = (from, to, level) => html`<path class=${level} d=${`M0 ${from}C30 ${from} 30 ${to} 60 ${to}`} />`
  return html`<div class="way-drawing" style=${{ height }}>
    <ul style=${{ paddingTop: y(0, asked.length) - row / 2 }}>
      ${asked.map(([address, where]) => html`<li><code>${address}</code> <span class="faint">${where}</span></li>`)}
    </ul>
    <svg width="60" height=${height} aria-hidden="true">
      ${asked.map((_, index) => curve(y(index, asked.length), middle, 'ok'))}
    </svg>
    <div class="itself" style=${{ marginTop: middle - 20 }}>
      <strong>${service.name}</strong><span class="faint">${target(service)}</span>
    </div>
    <svg width="60" height=${height} aria-hidden="true">
      ${ends.map((one, index) => curve(middle, y(index, ends.length), one.ready ? 'ok' : 'bad'))}
    </svg>
    <ul style=${{ paddingTop: ends.length ? y(0, ends.length) - row / 2 : middle - row / 2 }}>
      ${ends.map(
        (one) => html`<li>
          <${Mark} level=${one.ready ? 'ok' : 'warn'} />
          ${one.pod
            ? html`<a class="name" href=${hrefOf({ kind: 'Pod', namespace: service.namespace, name: one.pod })}>
                ${one.pod}
              </a>`
            : html`<code>${one.address}</code>`}
          <span class="faint">${one.node}</span>
        </li>`,
      )}
      ${service.message && html`<li class=${service.level}>${service.message}</li>`}
    </ul>
  </div>
  ${service.endpoints.length > DRAWN && html`<p class="note">and ${service.endpoints.length - DRAWN} more</p>`}`
}
