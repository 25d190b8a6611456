// The kinds that the cluster serves, custom ones too, and the names of their objects for the search.

import { get } from './api.js'
import { changed, scope, store } from './store.js'

const DISCOVERY = 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList'
export const METADATA = 'application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io'
const NAMES_FRESH_MS = 30000 // a search within this time reuses the names
const PARALLEL_LISTS = 4 // a browser has six connections, and the page needs some itself
const NOT_SEARCHED = /^(events|componentstatuses)$|metrics\.k8s\.io$/ // plurals and groups

// kinds: [{ group, version, plural, kind, namespaced }], each in its preferred version.
// objects: those of the kinds that the store does not follow.
export const discovery = { kinds: [], message: '', objects: [], searching: false }

export async function discover() {
  try {
    const lists = await Promise.all(['/api', '/apis'].map((path) => get(path, { accept: DISCOVERY })))
    discovery.kinds = lists.flatMap((list) => list.items).flatMap(kindsOfGroup)
    discovery.message = ''
  } catch (error) {
    discovery.message = error.message
  }
  changed()
}

function kindsOfGroup({ metadata, versions = [] }) {
  const seen = new Set()
  return versions.flatMap(({ version, resources = [] }) =>
    resources
      .filter(({ resource, verbs }) => verbs.includes('list') && !seen.has(resource) && seen.add(resource))
      .map(({ resource, responseKind, scope: kindScope }) => ({
        group: metadata.name || 'core',
        version,
        plural: resource,
        kind: responseKind.kind,
        namespaced: kindScope === 'Namespaced',
      })),
  )
}

// The API path of a kind's objects, or of one of them. The namespace '-' means none.
export function apiPath([group, version, plural, namespace, name]) {
  const root = group === 'core' ? '/api' : `/apis/${encodeURIComponent(group)}`
  const inside = namespace && namespace !== '-' ? ['namespaces', namespace] : []
  return [root, ...[version, ...inside, plural, name].filter(Boolean).map(encodeURIComponent)].join('/')
}

// List a kind in a namespace, by default the selected one, or in all. A user who may not list all namespaces gets their own.
export async function listKind({ group, version, plural, namespaced }, query = '', accept = undefined, within = store.namespace) {
  const list = async (namespace) => {
    const path = apiPath([group, version, plural, namespace])
    return { path, ...(await get(path + query, { accept })) }
  }
  try {
    return await list(namespaced ? within : '')
  } catch (error) {
    if (error.code !== 403 || !namespaced || within) throw error
    return list(scope())
  }
}

let searched = { time: 0, namespace: '' }

// Read the names and labels of all objects that the store does not follow. Kinds that the user may not list are skipped.
export async function loadNames() {
  const isFresh = Date.now() - searched.time < NAMES_FRESH_MS && searched.namespace === store.namespace
  if (discovery.searching || isFresh) return
  discovery.searching = true
  searched = { time: Date.now(), namespace: store.namespace }
  await discover()
  const followed = new Set(Object.values(store.live.of).map(({ root, plural }) => `${root}/${plural}`))
  const queue = discovery.kinds.filter(
    ({ group, version, plural }) =>
      !followed.has(apiPath([group, version, plural])) && !NOT_SEARCHED.test(plural) && !NOT_SEARCHED.test(group),
  )
  const work = async () => {
    for (let kind; (kind = queue.shift());) {
      const { items } = await listKind(kind, '', METADATA).catch(() => ({}))
      const apiVersion = kind.group === 'core' ? kind.version : `${kind.group}/${kind.version}`
      discovery.objects = discovery.objects
        .filter((object) => object.kind !== kind.kind || object.apiVersion !== apiVersion)
        .concat(
          (items || []).map(({ metadata: { name, namespace = '', labels = {}, uid } }) => ({
            apiVersion,
            kind: kind.kind,
            namespace,
            name,
            labels,
            uid,
          })),
        )
      changed()
    }
  }
  await Promise.all(Array.from({ length: PARALLEL_LISTS }, work))
  discovery.searching = false
  changed()
}
