// The kinds that the cluster serves, custom ones too, and the names of their objects for the search.

import { get } from './api.js'
import { changed, revisionQuery, scope, store } from './store.js'

const DISCOVERY = 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList'
export const METADATA = 'application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io'
const NAMES_FRESH_MS = 30000 // a search within this time reuses the names
const PARALLEL_LISTS = 4 // a browser has six connections, and the page needs some itself
const NOT_SEARCHED = /^(events|componentstatuses)$|metrics\.k8s\.io$/ // plurals and groups

// kinds: [{ group, version, plural, kind, namespaced }], each in its preferred version.
export const discovery = { kinds: [], message: '' }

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

const namesByView = new WeakMap()

// The objects of the kinds that the store does not follow. `message` says why some may be missing.
export function namesOf(view) {
  if (!namesByView.has(view)) namesByView.set(view, { objects: [], searching: false, message: '', time: 0, namespace: '' })
  return namesByView.get(view)
}

// Read the names and labels for `namesOf`, in all namespaces. Kinds that the user may not list are skipped.
export async function loadNames(view) {
  const names = namesOf(view)
  const namespace = view.of.pods.limited ? scope() : ''
  const isFresh = Date.now() - names.time < NAMES_FRESH_MS && names.namespace === namespace
  if (names.searching || isFresh || (view !== store.live && !view.revision)) return
  Object.assign(names, { searching: true, message: '', time: Date.now(), namespace })
  await discover()
  const followed = new Set(Object.values(view.of).map(({ root, plural }) => `${root}/${plural}`))
  const queue = discovery.kinds.filter(
    ({ group, version, plural }) =>
      !followed.has(apiPath([group, version, plural])) && !NOT_SEARCHED.test(plural) && !NOT_SEARCHED.test(group),
  )
  const skip = (kind, { code, message }) => {
    if (code === 403) names.message ||= 'Only the objects that you may list were searched.'
    else if (code !== 404) names.message = `${kind.kind} objects were not searched: ${message}`
    return {}
  }
  const work = async () => {
    for (let kind; (kind = queue.shift());) {
      const query = view.revision ? revisionQuery(view.revision) : ''
      const { items } = await listKind(kind, query, METADATA, '').catch((error) => skip(kind, error))
      const apiVersion = kind.group === 'core' ? kind.version : `${kind.group}/${kind.version}`
      names.objects = names.objects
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
  names.searching = false
  changed()
}
