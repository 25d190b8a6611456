// What pods and nodes use: measured every few seconds by the agents, asked of metrics.k8s.io while somebody looks.

import { get } from './api.js'
import { quantity } from './format.js'
import { changed, store } from './store.js'

const EVERY_MS = 15000 // as often as agents measure
const KEPT = 240 // samples of each: an hour

const kept = new Map() // "Pod/shop/web-1" → [[time, cores, bytes], …]

function keep(key, time, cpu, memory) {
  const samples = kept.get(key)
  if (!samples) kept.set(key, [[time, cpu, memory]])
  else if (samples.at(-1)[0] < time) {
    samples.push([time, cpu, memory])
    if (samples.length > KEPT) samples.shift()
  }
}

async function look() {
  const [pods, nodes] = await Promise.allSettled([
    get('/apis/metrics.k8s.io/v1beta1/pods'),
    get('/apis/metrics.k8s.io/v1beta1/nodes'),
  ])
  for (const { metadata, timestamp, containers } of pods.value?.items || []) {
    const sum = (what) => containers.reduce((total, one) => total + quantity(one.usage[what]), 0)
    keep(`Pod/${metadata.namespace}/${metadata.name}`, Date.parse(timestamp), sum('cpu'), sum('memory'))
  }
  for (const { metadata, timestamp, usage } of nodes.value?.items || []) {
    keep(`Node//${metadata.name}`, Date.parse(timestamp), quantity(usage.cpu), quantity(usage.memory))
  }
  const oldest = Date.now() - KEPT * EVERY_MS
  for (const [key, samples] of kept) if (samples.at(-1)[0] < oldest) kept.delete(key)
  changed()
}

const recalled = new Set()

// Ask for the last hour of some pods and nodes, which the server keeps by the minute.
export async function recall(keys) {
  for (const key of keys.filter((one) => !recalled.has(one))) {
    recalled.add(key)
    const [kind, namespace, name] = key.split('/')
    const path = kind === 'Node' ? `nodes/${name}` : `namespaces/${namespace}/pods/${name}`
    try {
      const { history = [] } = await get(`/apis/metrics.k8s.io/v1beta1/${path}`)
      const known = kept.get(key) || []
      const before = history.map(({ timestamp, usage: used }) => [
        Date.parse(timestamp),
        quantity(used.cpu),
        quantity(used.memory),
      ])
      kept.set(key, [...before.filter(([time]) => !(time >= known[0]?.[0])), ...known])
      changed()
    } catch {
      // it was not measured yet, or may not be seen
    }
  }
}

export function begin() {
  look()
  setInterval(() => document.hidden || look(), EVERY_MS)
}

// The last sample before the time that is looked at; nothing where there is none of then.
export function usage(key) {
  const samples = kept.get(key) || []
  const now = store.now()
  for (let index = samples.length - 1; index >= 0; index -= 1) {
    const [time, cpu, memory] = samples[index]
    if (time <= now) return now - time < 4 * EVERY_MS ? { cpu, memory } : null
  }
  return null
}

// The sum over pods; nothing where none was measured.
export function total(pods) {
  let found = null
  for (const pod of pods) {
    const one = usage(`Pod/${pod.namespace}/${pod.name}`)
    if (one) found = { cpu: (found?.cpu || 0) + one.cpu, memory: (found?.memory || 0) + one.memory }
  }
  return found
}

export const samples = (key) => kept.get(key) || []
