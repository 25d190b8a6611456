// Addresses in the page: #/workloads, #/object/apps/v1/deployments/shop/web?tab=log&at=2026-01-31T12:00:00Z

import { store } from './store.js'

// Where objects of the kinds that the page names live; of others, owners and events tell the version, and the plural is
// guessed as English has it.
const PLACES = {
  Pod: ['core', 'v1', 'pods'],
  Node: ['core', 'v1', 'nodes'],
  Service: ['core', 'v1', 'services'],
  Namespace: ['core', 'v1', 'namespaces'],
  ConfigMap: ['core', 'v1', 'configmaps'],
  Secret: ['core', 'v1', 'secrets'],
  PersistentVolumeClaim: ['core', 'v1', 'persistentvolumeclaims'],
  PersistentVolume: ['core', 'v1', 'persistentvolumes'],
  Deployment: ['apps', 'v1', 'deployments'],
  StatefulSet: ['apps', 'v1', 'statefulsets'],
  DaemonSet: ['apps', 'v1', 'daemonsets'],
  ReplicaSet: ['apps', 'v1', 'replicasets'],
  Job: ['batch', 'v1', 'jobs'],
  CronJob: ['batch', 'v1', 'cronjobs'],
  Ingress: ['networking.k8s.io', 'v1', 'ingresses'],
  NetworkPolicy: ['networking.k8s.io', 'v1', 'networkpolicies'],
  HorizontalPodAutoscaler: ['autoscaling', 'v2', 'horizontalpodautoscalers'],
}
const CLUSTER = '-' // stands for the namespace of what has none

const pluralOf = (kind) =>
  kind
    .toLowerCase()
    .replace(/([^aeiou])y$/, '$1ie')
    .replace(/(s|x|ch|sh)$/, '$1e') + 's'

export function place({ kind, apiVersion }) {
  if (PLACES[kind]) return PLACES[kind]
  const [version, group = 'core'] = (apiVersion || 'v1').split('/').reverse()
  return [group, version, pluralOf(kind)]
}

export function route() {
  const [path, query] = location.hash.replace(/^#\/?/, '').split('?')
  const asked = new URLSearchParams(query)
  return { parts: path.split('/').filter(Boolean).map(decodeURIComponent), asked }
}

// An address; the time and the namespace that are looked at go along.
export function href(parts, asked = {}) {
  const query = new URLSearchParams(asked)
  if (store.namespace) query.set('namespace', store.namespace)
  if (store.past) query.set('at', new Date(store.past.time).toISOString())
  return `#/${parts.map(encodeURIComponent).join('/')}${query.size ? `?${query}` : ''}`
}

export const hrefOf = (one, asked) => href(['object', ...place(one), one.namespace || CLUSTER, one.name], asked)

const CLUSTER_SCOPED = new Set(['Node', 'Namespace', 'PersistentVolume'])

// Of an object as the server's sentences name it: "node/node-1", "pod/web" of a namespace, or "pod/web in shop".
export function hrefOfText(text, here) {
  const [named, namespace = here] = text.split(' in ')
  const [word, name] = named.split('/')
  const kind = Object.keys(PLACES).find((one) => one.toLowerCase() === word) || word
  return hrefOf({ kind, name, namespace: CLUSTER_SCOPED.has(kind) ? '' : namespace })
}

// The API's path for what follows `object` in an address.
export function apiPath([group, version, plural, namespace, name]) {
  const root = group === 'core' ? `/api/${version}` : `/apis/${group}/${version}`
  const inside = namespace && namespace !== CLUSTER ? `/namespaces/${encodeURIComponent(namespace)}` : ''
  return `${root}${inside}/${plural}${name ? `/${encodeURIComponent(name)}` : ''}`
}
