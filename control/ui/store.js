// The cluster's objects, live: each kind is listed once and then followed by a watch. The past is the same lists at an older
// revision.

import { ApiError, about, call, get, socket } from './api.js'
import * as digests from './digests.js'

const KINDS = {
  namespaces: ['/api/v1', 'namespaces', digests.namespace],
  nodes: ['/api/v1', 'nodes', digests.node],
  pods: ['/api/v1', 'pods', digests.pod],
  services: ['/api/v1', 'services', digests.service],
  events: ['/api/v1', 'events', digests.event],
  endpointSlices: ['/apis/discovery.k8s.io/v1', 'endpointslices', digests.endpointSlice],
  deployments: ['/apis/apps/v1', 'deployments', digests.deployment],
  statefulSets: ['/apis/apps/v1', 'statefulsets', digests.statefulSet],
  daemonSets: ['/apis/apps/v1', 'daemonsets', digests.daemonSet],
  jobs: ['/apis/batch/v1', 'jobs', digests.job],
  cronJobs: ['/apis/batch/v1', 'cronjobs', digests.cronJob],
  ingresses: ['/apis/networking.k8s.io/v1', 'ingresses', digests.ingress],
}
const CLUSTER_SCOPED = new Set(['namespaces', 'nodes'])
const DRAWN_MS = 200 // changes within it are shown together
const HIDDEN_MS = 5000 // the same while nobody looks
const LONGEST_WAIT_MS = 15000 // between attempts
const REFUSED_MS = 60000 // before it is tried again whether something may be seen now
const EXPIRED = 410

const listeners = new Set()
let due = 0

export function subscribe(listener) {
  listeners.add(listener)
  return () => listeners.delete(listener)
}

// Something is to be rendered again.
export function changed() {
  due ||= setTimeout(
    () => {
      due = 0
      for (const listener of listeners) listener()
    },
    document.hidden ? HIDDEN_MS : DRAWN_MS,
  )
}

const sleep = (ms) => new Promise((done) => setTimeout(done, ms))

// The objects of one kind. `state`: 'loading', 'live', 'lost' (shown as last known) or 'refused'.
class Collection {
  items = new Map()
  version = 0
  state = 'loading'
  message = ''
  limited = false // to one namespace: not all may be read

  constructor(kind) {
    this.kind = kind
    const [root, plural, digest] = KINDS[kind]
    Object.assign(this, { root, plural, digest })
  }

  // The summary is described in control/api/rest/summaries.py.
  path(namespace) {
    return `${this.root}${namespace ? `/namespaces/${encodeURIComponent(namespace)}` : ''}/${this.plural}?dashboardSummary=1`
  }

  async load(query = '') {
    let list
    try {
      list = await get(this.path(this.limited && scope()) + query)
    } catch (error) {
      if (error.code !== 403 || this.limited || CLUSTER_SCOPED.has(this.kind)) throw error
      this.limited = true
      list = await get(this.path(scope()) + query)
    }
    this.items = new Map(list.items.map((object) => [key(object), this.digest(object)]))
    this.revision = list.metadata.resourceVersion
    this.version += 1
  }

  take({ type, object }) {
    if (type === 'ERROR') return object.code
    this.revision = object.metadata.resourceVersion
    if (type === 'BOOKMARK') return 0
    if (type === 'DELETED') this.items.delete(key(object))
    else this.items.set(key(object), this.digest(object))
    this.version += 1
    changed()
    return 0
  }

  become(state, message = '') {
    if (this.state === state && this.message === message) return
    Object.assign(this, { state, message })
    changed()
  }

  async follow() {
    let wait = 500
    let listed = false
    for (;;) {
      try {
        if (!listed) await this.load()
        // What was never followed is asked for again: that tells why.
        listed = await this.watch()
        if (listed) wait = 500
      } catch (error) {
        if (!(error instanceof ApiError)) throw error
        const isRefused = error.code === 403 || error.code === 404
        this.become(isRefused ? 'refused' : 'lost', error.message)
        if (error.code === 401) signedOut()
        if (isRefused) wait = REFUSED_MS
      }
      await new Promise((done) => {
        this.again = done // at once
        setTimeout(done, wait)
      })
      wait = Math.min(wait * 1.5, LONGEST_WAIT_MS)
    }
  }

  // Look at another namespace, where not all may be read.
  move() {
    if (!this.limited) return
    this.items.clear()
    this.version += 1
    this.moved = true
    this.wire?.close()
    this.again?.()
  }

  // Follow until the connection ends; answers whether it can be resumed.
  watch() {
    this.moved = false
    return new Promise((done) => {
      let begun = false
      const asked = new URLSearchParams({ watch: 1, allowWatchBookmarks: 1, resourceVersion: this.revision })
      const wire = socket(`${this.path(this.limited && scope())}&${asked}`, 'watch')
      let code = 0
      this.wire = wire
      wire.onopen = () => {
        begun = true
        this.become('live')
      }
      wire.onmessage = ({ data }) => {
        code = this.take(JSON.parse(data)) || code
      }
      wire.onclose = () => {
        setTimeout(() => this.wire === wire && this.state === 'live' && this.become('lost', 'Cannot reach the cluster.'), 1500)
        done(begun && code !== EXPIRED && !this.moved)
      }
    })
  }
}

const key = ({ metadata }) => `${metadata.namespace || ''}/${metadata.name}`

// Objects of all kinds at one time, and what was made of them, kept until one of its kinds changes.
class View {
  constructor() {
    this.of = Object.fromEntries(Object.keys(KINDS).map((kind) => [kind, new Collection(kind)]))
    this.made = new Map()
  }

  list(kind) {
    return [...this.of[kind].items.values()]
  }

  derive(name, kinds, make) {
    const stamp = kinds.map((kind) => this.of[kind].version).join()
    let kept = this.made.get(name)
    if (kept?.stamp !== stamp) this.made.set(name, (kept = { stamp, value: make(this) }))
    return kept.value
  }
}

const live = new View()
let skew = 0 // ms that the cluster's clock is ahead

export const store = {
  live,
  view: live, // what is shown: `live`, or the past
  namespace: '', // that is looked at; empty: all
  signedIn: true,
  past: null, // { time, loading, message }: when it is, if it is not now
  oldest: null, // ms since 1970: how far back one can look; 0: not at all; null: not known yet
  now: () => (store.past ? store.past.time : Date.now() + skew),
  present: () => Date.now() + skew,
}

// The namespace for requests that need one.
export const scope = () => store.namespace || about.namespace || 'default'

function signedOut() {
  store.signedIn = false
  changed()
}

export function begin() {
  for (const collection of Object.values(live.of)) collection.follow()
  const look = async () => {
    try {
      const { time, oldestTime } = await call('moment')
      if (time) skew = Date.parse(time) - Date.now()
      store.oldest = Date.parse(oldestTime) || 0
      changed()
    } catch {
      store.oldest ??= 0 // an external store keeps no history
    }
  }
  look()
  setInterval(look, 60000)
}

export function lookAt(namespace) {
  store.namespace = namespace
  for (const collection of Object.values(live.of)) collection.move()
  if (store.past) travel(store.past.time)
  changed()
}

export const revisionQuery = (revision) => `?resourceVersion=${revision}&resourceVersionMatch=Exact`

let asked = 0

// Show everything as it was at a time (ms since 1970); null: as it is.
export async function travel(time) {
  const turn = (asked += 1)
  if (time === null) {
    Object.assign(store, { past: null, view: live })
    changed()
    return
  }
  store.past = { ...store.past, time, loading: true, message: '' }
  changed()
  await sleep(120) // the slider moves on
  if (turn !== asked) return
  const view = new View()
  let message = ''
  let revision = 0
  try {
    ;({ revision } = await call('moment', { at: new Date(time).toISOString() }))
    await Promise.all(
      Object.values(view.of).map(async (collection) => {
        collection.limited = live.of[collection.kind].limited
        try {
          await collection.load(revisionQuery(revision).replace('?', '&'))
          collection.state = 'live'
        } catch (error) {
          if (error.code !== 403 && error.code !== 404) throw error
          Object.assign(collection, { state: 'refused', message: error.message })
        }
      }),
    )
  } catch (error) {
    message = error.message
  }
  if (turn !== asked) return
  if (!message) store.view = view
  store.past = { time, revision, loading: false, message }
  changed()
}
