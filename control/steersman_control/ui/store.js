// The cluster's objects, live: each kind is listed once and then followed by a watch. The past is the same lists at an older
// revision.

import { ApiError, about, call, get, socket } from './api.js'
import * as digests from './digests.js'
import { Health } from './health.js'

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
const REDRAW_MS = 200 // changes within it are shown together
const HIDDEN_MS = 5000 // the redraw delay while the tab is hidden
const LONGEST_WAIT_MS = 15000 // between attempts
const UNWATCHED_MS = 5000 // at most, between two lists of a kind that cannot be watched
const REFUSED_MS = 60000 // between attempts to list a forbidden or missing kind
const HEALTH_APART_MS = 500 // at least, between two requests for the health of all objects
const HEALTH_POLL_MS = 10000 // health also changes with time, and with kinds that are not followed
const HEARTBEAT_MS = 4000 // between two checks that the member answers. A hanging member leaves its watches open.
const ANSWER_MS = 7000 // longer than an election
const UNAVAILABLE = [0, 502, 503, 504]
const EXPIRED = 410

const listeners = new Set()
let redrawTimer = 0

export function subscribe(listener) {
  listeners.add(listener)
  return () => listeners.delete(listener)
}

// Schedule a redraw.
export function changed() {
  redrawTimer ||= setTimeout(
    () => {
      redrawTimer = 0
      for (const listener of listeners) listener()
    },
    document.hidden ? HIDDEN_MS : REDRAW_MS,
  )
}

const sleep = (ms) => new Promise((done) => setTimeout(done, ms))

// The objects of one kind. `state`: 'loading', 'live', 'lost' (shown as last known) or 'refused'.
class Collection {
  items = new Map()
  version = 0
  state = 'loading'
  message = ''
  limited = false // limited to one namespace, because the user cannot list all namespaces

  constructor(kind, health) {
    const [root, plural, digest] = KINDS[kind]
    Object.assign(this, { kind, health, root, plural, digest, apiVersion: root.replace(/^\/apis?\//, '') })
  }

  // Give an item its `level` and `message`. An event has its own.
  judged(item) {
    return this.kind === 'events' ? item : Object.assign(item, this.health.of({ ...item, apiVersion: this.apiVersion }))
  }

  // The summary is described in control/steersman_control/api/rest/summaries.py.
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
    this.items = new Map(list.items.map((object) => [key(object), this.judged(this.digest(object))]))
    this.health.expire()
    this.revision = list.metadata.resourceVersion
    this.version += 1
  }

  take({ type, object }) {
    if (type === 'ERROR') return object.code
    this.revision = object.metadata.resourceVersion
    if (type === 'BOOKMARK') return 0
    if (type === 'DELETED') this.items.delete(key(object))
    else {
      const addedAt = type === 'ADDED' ? Number(this.revision) : this.items.get(key(object))?.addedAt
      this.items.set(key(object), this.judged({ ...this.digest(object), addedAt }))
    }
    this.health.expire()
    this.version += 1
    changed()
    return 0
  }

  become(state, message = '') {
    if (this.state === state && this.message === message) return
    Object.assign(this, { state, message })
    changed()
  }

  fail({ code, message }) {
    if (code !== 403 && code !== 404) return this.become('lost', message)
    this.items.clear()
    this.version += 1
    const where = this.limited ? ` in namespace ${scope()}` : ''
    this.become('refused', code === 403 ? `You do not have permission to list ${this.plural}${where}.` : message)
  }

  async follow() {
    let wait = 500
    let listed = false
    for (;;) {
      if (this.moved) listed = false
      this.moved = false
      try {
        if (!listed) {
          await this.load()
          if (!this.moved) this.become('live') // the user may be allowed to list, but not to watch
        }
        // If the watch did not open, list again: unlike a WebSocket, that request reports the reason.
        listed = !this.moved && (await this.watch())
        wait = listed ? 500 : Math.min(wait, UNWATCHED_MS)
      } catch (error) {
        if (!(error instanceof ApiError)) throw error
        this.fail(error)
        if (error.code === 401) signedOut(error)
        if (this.state === 'refused') wait = REFUSED_MS
      }
      if (this.moved) continue // the answer was about the namespace that was selected before
      await new Promise((done) => {
        this.again = done // ends the wait early
        setTimeout(done, wait)
      })
      wait = Math.min(wait * 1.5, LONGEST_WAIT_MS)
    }
  }

  // Switch a limited collection to the selected namespace.
  move() {
    if (!this.limited) return
    this.items.clear()
    this.version += 1
    this.moved = true
    this.become('loading')
    this.reconnect()
  }

  reconnect() {
    this.connection?.close()
    this.again?.()
  }

  // Watch until the connection ends. Resolves to whether the watch can be resumed.
  watch() {
    return new Promise((done) => {
      let opened = false
      const query = new URLSearchParams({ watch: 1, allowWatchBookmarks: 1, resourceVersion: this.revision })
      const connection = socket(`${this.path(this.limited && scope())}&${query}`, 'watch')
      let code = 0
      this.connection = connection
      connection.onopen = () => {
        opened = true
        this.become('live')
      }
      connection.onmessage = ({ data }) => {
        code = this.take(JSON.parse(data)) || code
      }
      connection.onclose = () => {
        const isLost = () => opened && this.connection === connection && this.state === 'live'
        setTimeout(() => isLost() && this.become('lost', 'Cannot reach the cluster.'), 1500)
        done(opened && code !== EXPIRED && !this.moved)
      }
    })
  }
}

const key = ({ metadata }) => `${metadata.namespace || ''}/${metadata.name}`

// The objects of all kinds at one time. Derived values are cached until one of their kinds changes.
class View {
  revision = 0 // 0: now

  constructor() {
    this.health = new Health()
    this.of = Object.fromEntries(Object.keys(KINDS).map((kind) => [kind, new Collection(kind, this.health)]))
    this.cache = new Map()
  }

  async loadHealth(at = '') {
    this.health.report(await call('health', { namespace: scope(), at }))
    this.judgeAgain()
  }

  // Take the problems of `steer why`.
  diagnose(problems) {
    this.health.diagnose(problems)
    this.judgeAgain()
  }

  judgeAgain() {
    for (const collection of Object.values(this.of)) {
      for (const item of collection.items.values()) collection.judged(item)
      collection.version += 1
    }
    changed()
  }

  list(kind) {
    return [...this.of[kind].items.values()]
  }

  derive(name, kinds, make) {
    const stamp = kinds.map((kind) => this.of[kind].version).join()
    let cached = this.cache.get(name)
    if (cached?.stamp !== stamp) this.cache.set(name, (cached = { stamp, value: make(this) }))
    return cached.value
  }
}

const live = new View()
let skew = 0 // ms that the cluster's clock is ahead

export const store = {
  live,
  view: live, // what is shown: `live`, or the past
  namespace: '', // the selected namespace; empty: all
  signedOut: null, // the error that ended the session
  silence: null, // { since, message } while the member does not answer
  actions: 0, // counts this page's changes to the cluster
  past: null, // { time, revision, loading, message } while a past time is selected
  oldest: null, // ms since 1970: how far back one can look; 0: not at all; null: not known yet
  now: () => (store.past ? store.past.time : Date.now() + skew),
  present: () => Date.now() + skew,
}

// The namespace for requests that need one.
export const scope = () => store.namespace || about.namespace || 'default'

// Reload the data that no watch keeps current.
export function acted() {
  store.actions += 1
  changed()
}

function signedOut(error) {
  store.signedOut = error
  changed()
}

// Ask again after each change. In a large cluster, leave the member most of its time.
async function followHealth() {
  for (;;) {
    const expired = live.health.nextExpiry()
    const startedAt = Date.now()
    if (!document.hidden) await live.loadHealth().catch(() => {}) // the heartbeat reports a lost connection
    await sleep(Math.max(HEALTH_APART_MS, 5 * (Date.now() - startedAt)))
    await Promise.race([expired, sleep(document.hidden ? HEALTH_APART_MS : HEALTH_POLL_MS)])
  }
}

// Check that the member answers and has a quorum, and follow its clock. One failure may be a change of leader.
async function heartbeat() {
  let answeredAt = store.present()
  let hasFailed = false
  for (;;) {
    let failure = null
    try {
      const { time, oldestTime } = await call('moment', {}, { signal: AbortSignal.timeout(ANSWER_MS) })
      if (time) skew = Date.parse(time) - Date.now()
      store.oldest = Date.parse(oldestTime) || 0
    } catch (error) {
      if (error.code === 401) signedOut(error)
      else if (!(error instanceof ApiError) || UNAVAILABLE.includes(error.code)) failure = error
      else store.oldest ??= 0 // an external store keeps no history
    }
    if (!failure) {
      if (store.silence) for (const collection of Object.values(live.of)) collection.reconnect()
      store.silence = null
      answeredAt = store.present()
    } else if (hasFailed) store.silence = { since: answeredAt, message: failure.message }
    hasFailed = Boolean(failure)
    changed()
    await sleep(hasFailed ? HEARTBEAT_MS / 2 : HEARTBEAT_MS)
  }
}

export function begin() {
  followHealth()
  heartbeat()
  for (const collection of Object.values(live.of)) collection.follow()
}

export function lookAt(namespace) {
  store.namespace = namespace
  for (const collection of Object.values(live.of)) collection.move()
  if (store.past) travel(store.past.time)
  changed()
}

export const revisionQuery = (revision) => `?resourceVersion=${revision}&resourceVersionMatch=Exact`

let latestRequest = 0

// Show the cluster as of `time` (ms since 1970), or live if it is null.
export async function travel(time) {
  const request = (latestRequest += 1)
  if (time === null) {
    Object.assign(store, { past: null, view: live })
    changed()
    return
  }
  if (!store.past) store.view = new View()
  store.past = { ...store.past, time, loading: true, message: '' }
  changed()
  await sleep(120) // debounce the slider
  if (request !== latestRequest) return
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
          collection.fail(error)
        }
      }),
    )
    await view.loadHealth(revision)
    view.revision = revision
  } catch (error) {
    message = error.message
  }
  if (request !== latestRequest) return
  store.view = message ? new View() : view
  store.past = { time, revision: store.view.revision, loading: false, message }
  changed()
}
