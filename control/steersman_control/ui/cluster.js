// Data derived from the objects: the pods of nodes and workloads, Service endpoints and the search index.

import { namesOf } from './discovery.js'
import { worst } from './health.js'
import { compareText } from './sorting.js'

const grouped = (items, keyOf) => {
  const groups = new Map()
  for (const item of items) {
    const key = keyOf(item)
    const group = groups.get(key)
    if (group) group.push(item)
    else groups.set(key, [item])
  }
  return groups
}

export const byName = (a, b) => compareText(a.namespace, b.namespace) || compareText(a.name, b.name)

export const keyOf = ({ kind, namespace, name }) => `${kind}/${namespace}/${name}`

export const podsByNode = (view) =>
  view.derive('podsByNode', ['pods'], () => {
    const groups = grouped(
      view.list('pods').filter((pod) => !pod.ended),
      (pod) => pod.node,
    )
    for (const pods of groups.values()) pods.sort((a, b) => a.workload.localeCompare(b.workload) || byName(a, b))
    return groups
  })

export const sortedPods = (view) => view.derive('sortedPods', ['pods'], () => view.list('pods').sort(byName))

export const podsByWorkload = (view) =>
  view.derive('podsByWorkload', ['pods'], () => grouped(sortedPods(view), (pod) => pod.workload))

const sum = (pods, resource) => pods.reduce((total, pod) => total + (pod.ended ? 0 : pod.asked[resource]), 0)

export const nodes = (view) =>
  view.derive('nodes', ['nodes', 'pods'], () =>
    view
      .list('nodes')
      .sort(byName)
      .map((node) => {
        const pods = podsByNode(view).get(node.name) || []
        return { ...node, pods, asked: { cpu: sum(pods, 'cpu'), memory: sum(pods, 'memory'), pods: pods.length } }
      }),
  )

// The built-in workloads and all other owners of pods. A pod without an owner counts as its own workload.
export const workloads = (view) =>
  view.derive('workloads', ['pods', 'deployments', 'statefulSets', 'daemonSets', 'jobs', 'cronJobs'], () => {
    const pods = new Map(podsByWorkload(view))
    const result = []
    const jobs = grouped(view.list('jobs'), (job) =>
      job.owner?.kind === 'CronJob' ? `CronJob/${job.namespace}/${job.owner.name}` : '',
    )
    for (const workload of [
      ...view.list('deployments'),
      ...view.list('statefulSets'),
      ...view.list('daemonSets'),
      ...(jobs.get('') || []),
      ...view.list('cronJobs'),
    ]) {
      const key = keyOf(workload)
      let ownPods = pods.get(key) || []
      pods.delete(key)
      for (const job of jobs.get(key) || []) {
        ownPods = ownPods.concat(pods.get(keyOf(job)) || [])
        pods.delete(keyOf(job))
      }
      result.push({ ...workload, key, pods: ownPods })
    }
    for (const [key, ownPods] of pods) {
      const [kind, namespace, name] = key.split('/')
      const owner = ownPods[0].owner
      result.push({
        kind,
        namespace,
        name,
        key,
        owner: null,
        apiVersion: owner?.apiVersion,
        pods: ownPods,
        ready: ownPods.filter((pod) => pod.ready).length,
        desired: ownPods.filter((pod) => !pod.ended).length,
        created: Math.min(...ownPods.map((pod) => pod.created)),
        image: ownPods[0].image,
        labels: ownPods[0].labels,
        ...ofOwner(view, { kind, namespace, name, apiVersion: owner?.apiVersion }, ownPods),
        alone: kind === 'Pod',
      })
    }
    return result.sort(byName)
  })

// The health of another owner of pods, such as a custom resource. Its row also stands for its pods.
function ofOwner(view, owner, pods) {
  const own = owner.apiVersion ? view.health.of(owner) : {}
  const levels = pods.filter((pod) => pods.length === 1 || !(pod.deleting || pod.ended)).map((pod) => pod.level)
  return { level: worst([own.level || 'done', ...levels]), message: own.message || '' }
}

// Services with their target ports, endpoints and Ingress routes.
export const services = (view) =>
  view.derive('services', ['services', 'endpointSlices', 'ingresses', 'pods'], () => {
    const slices = grouped(view.list('endpointSlices'), (slice) => `${slice.namespace}/${slice.service}`)
    const routes = grouped(
      view
        .list('ingresses')
        .flatMap((ingress) => ingress.routes.map((route) => ({ ...route, ingress, namespace: ingress.namespace }))),
      (route) => `${route.namespace}/${route.service}`,
    )
    const pods = view.of.pods.items
    return view
      .list('services')
      .sort(byName)
      .map((service) => {
        const key = `${service.namespace}/${service.name}`
        const byAddress = new Map()
        const targets = new Set()
        for (const slice of slices.get(key) || []) {
          for (const port of slice.ports) targets.add(port)
          for (const endpoint of slice.endpoints)
            byAddress.set(endpoint.address, { ...endpoint, object: pods.get(`${service.namespace}/${endpoint.pod}`) })
        }
        const endpoints = [...byAddress.values()].sort((a, b) =>
          (a.pod || a.address).localeCompare(b.pod || b.address, undefined, { numeric: true }),
        )
        return {
          ...service,
          endpoints,
          targets: [...targets],
          routes: routes.get(key) || [],
          ready: endpoints.filter((endpoint) => endpoint.ready).length,
        }
      })
  })

export const events = (view) => view.derive('events', ['events'], () => view.list('events').sort((a, b) => b.time - a.time))

const SEARCHED = ['nodes', 'services', 'ingresses', 'pods', 'namespaces']

// An object with the text that the search looks through.
function searchEntry(object) {
  const labels = Object.entries(object.labels).map(([key, value]) => `${key}=${value}`)
  const { kind, namespace, name, address, word, image, outside = [], routes = [] } = object
  const urls = routes.map((route) => route.url)
  return {
    object,
    name: name.toLowerCase(),
    text: [kind, namespace, name, address, word, image, ...outside, ...urls, ...labels].join(' ').toLowerCase(),
  }
}

let others = { objects: null, entries: [] }

function index(view) {
  const { objects } = namesOf(view)
  if (others.objects !== objects) others = { objects, entries: objects.map(searchEntry) }
  const followed = view.derive('index', [...SEARCHED, 'deployments', 'statefulSets', 'daemonSets', 'jobs', 'cronJobs'], () =>
    ['deployments', 'statefulSets', 'daemonSets', 'cronJobs', 'jobs', ...SEARCHED]
      .flatMap((kind) => view.list(kind))
      .map(searchEntry),
  )
  return followed.concat(others.entries)
}

// Objects in which every word occurs: those whose names begin with the first one come first.
export function search(view, text) {
  const words = text
    .toLowerCase()
    .split(/[\s/]+/)
    .filter(Boolean)
  if (!words.length) return []
  const rank = ({ name }) => (name === words[0] ? 0 : name.startsWith(words[0]) ? 1 : name.includes(words[0]) ? 2 : 3)
  return index(view)
    .filter((entry) => words.every((word) => entry.text.includes(word)))
    .map((entry) => [rank(entry), entry.object])
    .sort(([a], [b]) => a - b)
    .map(([, object]) => object)
}
