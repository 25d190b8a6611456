// The failover copy of a replicated claim: its node, its age, and why it is behind.

import { html } from '../vendor/htm-preact.js'
import { about, get, local } from '../api.js'
import { apiPath } from '../discovery.js'
import { span } from '../format.js'
import { Mark, Section, usePolled, withCode } from '../parts.js'
import { store } from '../store.js'
import { Facts, link } from './facts.js'

const POLL_MS = 20000 // how often a copy is renewed

// Only the copy's node knows its time. The age is that at the moment of asking, so it does not grow between polls.
async function ageOf(name) {
  if (!about.local) return withCode('see `steer volume list`')
  const { volumes } = await local('list', { what: 'volume', namespace: store.namespace })
  const copy = volumes.find((volume) => volume.name === name && volume.failoverCopy)?.failoverCopy
  return copy ? span(Math.max(0, store.present() - Date.parse(copy.time))) : 'unknown'
}

async function load(name) {
  const { annotations = {} } = (await get(apiPath(['core', 'v1', 'persistentvolumes', '', name]))).metadata
  if (annotations['steersman.io/replicated'] !== 'true') return null
  const node = annotations['steersman.io/failover-node']
  return { node, age: node && (await ageOf(name).catch(() => 'unknown')) }
}

export function FailoverCopy({ claim: { spec, status } }) {
  const name = !store.past && spec.volumeName
  const { value } = usePolled(async () => name && load(name), [name], POLL_MS)
  const behind = status?.conditions?.find(({ type }) => type === 'FailoverCopyBehind')
  const facts = {
    Node: value && (link('Node', value.node) || 'none'),
    Age: value?.age,
    Status: behind && html`<span><${Mark} level=${behind.reason === 'FirstCopy' ? 'new' : 'warn'} />${behind.message}</span>`,
  }
  return (value || behind) && html`<${Section} title="Failover copy"><${Facts} facts=${facts} /><//>`
}
