// Links to Grafana. Its address comes from the objects of `steer monitoring install` that the user may list, so a user
// who is limited to a team's namespace gets none.
//
// With the annotation `steersman.io/grafana-url`, everyone who may list namespaces gets the links.

import { html } from './vendor/htm-preact.js'
import { Icon } from './icons.js'
import { CommandLine, Name, Note, Section } from './parts.js'
import { href } from './route.js'
import { store } from './store.js'

const NAMESPACE = 'steersman-monitoring'
const GRAFANA = `${NAMESPACE}/grafana`
const FORWARDED_URL = 'http://127.0.0.1:3000'
const ALERTS_PANEL = 13 // "Firing alerts" in monitoring/steersman_monitoring/grafana/boards/cluster.py
// label: [icon, Grafana's dashboard, its parameters]
const LINKS = {
  Grafana: ['grafana', 'cluster', {}],
  Alerts: ['alerts', 'cluster', { viewPanel: ALERTS_PANEL }],
}

const isLoopback = (host) => /^(127\.[\d.]+|localhost|\[::1\])$/.test(host)

// A lab's addresses are on its machine's loopback. Browsers on Windows and macOS reach only 127.0.0.1 of them.
function isReachable(host) {
  if (!isLoopback(host)) return true
  return isLoopback(location.hostname) && (host === '127.0.0.1' || navigator.platform.startsWith('Linux'))
}

// The URL without a final slash, or '' if this browser cannot open it.
function usable(text) {
  if (!URL.canParse(text)) return ''
  const { protocol, hostname, origin, pathname } = new URL(text)
  const isWeb = protocol === 'http:' || protocol === 'https:'
  return isWeb && !text.includes('*') && isReachable(hostname) ? origin + pathname.replace(/\/$/, '') : ''
}

const httpUrl = (host, port) => `http://${host.includes(':') ? `[${host}]` : host}:${port}`

// The URLs that lead to Grafana's Service from outside the cluster, best first.
function exposedUrls(view, { outside, ports: [{ port, nodePort } = {}] }) {
  const ingresses = view.list('ingresses').filter(({ namespace }) => namespace === NAMESPACE)
  const routes = ingresses.flatMap((ingress) => ingress.routes).filter(({ service }) => service === 'grafana')
  const nodes = nodePort ? view.list('nodes').filter(({ ready, address }) => ready && address) : []
  const direct = [...outside.map((host) => httpUrl(host, port)), ...nodes.map(({ address }) => httpUrl(address, nodePort))]
  const onThisHost = direct.filter((url) => url.startsWith(`http://${location.hostname}:`))
  return [...routes.map(({ url }) => url), ...onThisHost, ...direct]
}

// { url, isDown }, or null if there is no Grafana that the user may know of. `url` is '' if no link would work.
function grafana() {
  const view = store.live
  const announced = usable(view.list('namespaces').find(({ name }) => name === NAMESPACE)?.grafanaUrl ?? '')
  if (announced) return { url: announced }
  const service = view.of.services.items.get(GRAFANA)
  if (!service) return null
  const isDown = view.of.deployments.items.get(GRAFANA)?.ready === 0
  return { url: isDown ? '' : exposedUrls(view, service).map(usable).find(Boolean) || '', isDown }
}

// The attributes of a link to one of Grafana's dashboards.
function linkTo(url, board, query) {
  const parameters = new URLSearchParams(query)
  return { href: `${url}/d/steersman-${board}${parameters.size ? `?${parameters}` : ''}`, target: '_blank', rel: 'noreferrer' }
}

export function GrafanaLink({ board, query }) {
  const url = grafana()?.url
  return url ? html`<a class="more" ...${linkTo(url, board, query)}>Open in Grafana</a>` : null
}

// The menu's section. Without a working link, its entries lead to the view that says why.
export function MonitoringMenu() {
  const found = grafana()
  if (!found) return null
  return html`<p>Monitoring</p>
    ${Object.entries(LINKS).map(([label, [icon, board, query]]) => {
      const attributes = found.url ? linkTo(found.url, board, query) : { href: href(['monitoring']) }
      return html`<a ...${attributes}><${Icon} name=${icon} />${label}</a>`
    })}`
}

function Links({ url }) {
  return html`<ul class="related">
    ${Object.entries(LINKS).map(([label, [, board, query]]) => html`<li><a class="more" ...${linkTo(url, board, query)}>${label}</a></li>`)}
  </ul>`
}

function Access() {
  const found = grafana()
  if (!found) return html`<${Note}>Monitoring is not installed, or you may not list its Services.<//>`
  if (found.url) return html`<${Links} url=${found.url} />`
  if (found.isDown) {
    const deployment = { apiVersion: 'apps/v1', kind: 'Deployment', namespace: NAMESPACE, name: 'grafana' }
    return html`<${Note}>Grafana is not running. The page of its Deployment says why: <${Name} object=${deployment} /><//>`
  }
  return html`<${Note}>Grafana has no address that this browser can reach. These links work while you run this command on the browser's machine:<//>
    <${CommandLine} text=${`steer port-forward -n ${NAMESPACE} service/grafana 3000`} />
    <${Links} url=${FORWARDED_URL} />`
}

export const Monitoring = () =>
  html`<div class="scroll monitoring">
    <div class="title"><h1>Monitoring</h1></div>
    <${Section} title="Grafana and alerts"><${Access} /><//>
  </div>`
