// Addresses in the page: #/workloads, #/object/apps/v1/deployments/shop/web?tab=log&at=2026-01-31T12:00:00Z

import { discovery } from './discovery.js'
import { store } from './store.js'

const CLUSTER = '-' // the namespace placeholder for cluster-scoped objects

const pluralOf = (kind) =>
  kind
    .toLowerCase()
    .replace(/([^aeiou])y$/, '$1ie')
    .replace(/(s|x|ch|sh)$/, '$1e') + 's'

// A served kind by its name, in any case. Without a group, built-in kinds win, because discovery lists them first.
const served = (name, group) =>
  discovery.kinds.find((kind) => kind.kind.toLowerCase() === name.toLowerCase() && (!group || kind.group === group))

// [group, version, plural]. The plural of a kind that is not served is guessed.
export function place({ kind, apiVersion }) {
  const [version, group = 'core'] = (apiVersion || 'v1').split('/').reverse()
  const known = served(kind, apiVersion && group) || served(kind)
  return known ? [known.group, known.version, known.plural] : [group, version, pluralOf(kind)]
}

function decoded(part) {
  try {
    return decodeURIComponent(part)
  } catch {
    return part // a stray %
  }
}

export function route() {
  const [path, ...query] = location.hash.replace(/^#\/?/, '').split('?')
  return { parts: path.split('/').filter(Boolean).map(decoded), asked: new URLSearchParams(query.join('?')) }
}

let handledHash = null

// Say that the page shows the browser's address.
export function markHandled() {
  handledHash = location.hash
}

// Put the selected namespace and time into the address, and set or remove other parameters, without a step in the browser's
// history. Returns false if the user has just gone to another address, whose hashchange event is still to come.
export function updateAddress(parameters = {}) {
  if (location.hash !== handledHash) return false
  const { parts, asked } = route()
  for (const [name, value] of Object.entries({ ...parameters, at: '', namespace: '' })) {
    if (value) asked.set(name, value)
    else asked.delete(name)
  }
  const hash = href(parts, asked)
  if (hash !== location.hash) history.replaceState(null, '', hash)
  markHandled()
  return true
}

// Build a dashboard URL that keeps the selected time and namespace.
export function href(parts, params = {}) {
  const query = new URLSearchParams(params)
  if (store.namespace) query.set('namespace', store.namespace)
  if (store.past) query.set('at', new Date(store.past.time).toISOString())
  return `#/${parts.map(encodeURIComponent).join('/')}${query.size ? `?${query}` : ''}`
}

export const hrefOf = (object, params) => href(['object', ...place(object), object.namespace || CLUSTER, object.name], params)

// The URL of an object in a server message: "node/node-1", "pod/web" or "deployment.apps/web in shop".
export function hrefOfText(text, defaultNamespace) {
  const [named, namespace = defaultNamespace] = text.split(' in ')
  const [word, name] = named.split('/')
  const [kind, ...group] = word.split('.')
  const known = served(kind, group.join('.'))
  return known
    ? href(['object', known.group, known.version, known.plural, (known.namespaced && namespace) || CLUSTER, name])
    : null
}
