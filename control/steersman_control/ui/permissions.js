// What the user may do, as the member's authorizer decides it. See control/steersman_control/api/rest/uipermissions.py.
//
// A user who may not list the pods of all namespaces sees one namespace at a time. The members appear only for a user
// who may run `steer cluster members`. Whoever may read an Ingress or a claim also sees its traffic or usage.

import { about, call } from './api.js'
import { place } from './route.js'
import { changed, scope, store } from './store.js'

const FRESH_MS = 30000 // roles can change while the page is open
const MAX_QUESTIONS = 12 // in one request, whose URL has a limit

export const me = { user: '', groups: [], namespaces: [], writesIn: [] }

export const loadMe = async () => Object.assign(me, await call('me'))

export function begin() {
  setInterval(() => document.hidden || loadMe().catch(() => {}), FRESH_MS) // the heartbeat reports a lost connection
}

// The namespace in which a user lands who may not see all of them, or ''.
export const home = () => (me.namespaces.includes(about.namespace) ? about.namespace : me.namespaces[0] || '')

export const mayApply = () => me.writesIn.some((namespace) => !namespace || !store.namespace || namespace === store.namespace)

const answers = new Map() // by question: { isAllowed, askedAt }
const waiting = []

async function askWaiting() {
  while (waiting.length) {
    const questions = waiting.splice(0, MAX_QUESTIONS)
    const decisions = await call('may', { questions: `[${questions}]` }).catch(() => null)
    for (const [index, question] of questions.entries())
      Object.assign(answers.get(question), decisions ? { isAllowed: decisions[index] } : { askedAt: 0 })
    if (decisions) changed()
  }
}

// Whether the user may do something, or undefined until that is known. The page is then drawn again.
// `resource` is "pods", "deployments.apps/scale", or a path.
export function may(verb, resource, namespace = '', name = '') {
  const [qualified, subresource = ''] = resource.startsWith('/') ? [''] : resource.split('/')
  const [plural, ...group] = qualified.split('.')
  const question = JSON.stringify([verb, group.join('.').replace(/^core$/, ''), plural || resource, subresource, namespace, name])
  const answer = answers.get(question) || { askedAt: 0 }
  if (Date.now() - answer.askedAt > FRESH_MS) {
    answers.set(question, Object.assign(answer, { askedAt: Date.now() }))
    if (waiting.push(question) === 1) setTimeout(askWaiting)
  }
  return answer.isAllowed
}

// The same for an object, or for a reference to one.
export function mayOn(verb, object, subresource = '') {
  const [group, , plural] = place(object)
  const { namespace = '', name } = object.metadata || object
  return may(verb, `${plural}.${group}${subresource && `/${subresource}`}`, namespace, verb === 'create' ? '' : name)
}

// Whether a list is offered: unless it is known to be forbidden.
export const offersList = (resource, namespaced = true) =>
  may('list', resource, namespaced ? scope() : '') !== false
