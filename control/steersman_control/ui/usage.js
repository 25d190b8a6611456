// The resource usage of pods and nodes, polled from metrics.k8s.io while the tab is visible.

import { get } from './api.js'
import { listKind } from './discovery.js'
import { quantity } from './format.js'
import { changed, store } from './store.js'

const POLL_MS = 15000 // as often as agents measure
const MAX_SAMPLES = 240 // samples of each: an hour

const samplesByKey = new Map() // "Pod/shop/web-1" → [[time, cores, bytes], …]

function addSample(key, time, cpu, memory) {
  const samples = samplesByKey.get(key)
  if (!samples) samplesByKey.set(key, [[time, cpu, memory]])
  else if (samples.at(-1)[0] < time) {
    samples.push([time, cpu, memory])
    if (samples.length > MAX_SAMPLES) samples.shift()
  }
}

async function poll() {
  const [pods, nodes] = await Promise.allSettled([
    listKind({ group: 'metrics.k8s.io', version: 'v1beta1', plural: 'pods', namespaced: true }),
    get('/apis/metrics.k8s.io/v1beta1/nodes'),
  ])
  for (const { metadata, timestamp, containers } of pods.value?.items || []) {
    const sum = (resource) => containers.reduce((total, container) => total + quantity(container.usage[resource]), 0)
    addSample(`Pod/${metadata.namespace}/${metadata.name}`, Date.parse(timestamp), sum('cpu'), sum('memory'))
  }
  for (const { metadata, timestamp, usage } of nodes.value?.items || []) {
    addSample(`Node//${metadata.name}`, Date.parse(timestamp), quantity(usage.cpu), quantity(usage.memory))
  }
  const oldest = Date.now() - MAX_SAMPLES * POLL_MS
  for (const [key, samples] of samplesByKey) if (samples.at(-1)[0] < oldest) samplesByKey.delete(key)
  changed()
}

export function begin() {
  poll()
  setInterval(() => document.hidden || poll(), POLL_MS)
}

// The last sample before the selected time, or null if there is no recent one.
function usage(key) {
  const samples = samplesByKey.get(key) || []
  const now = store.now()
  for (let index = samples.length - 1; index >= 0; index -= 1) {
    const [time, cpu, memory] = samples[index]
    if (time <= now) return now - time < 4 * POLL_MS ? { cpu, memory } : null
  }
  return null
}

// A silent node's last sample can be recent, but says nothing about the node now.
export const nodeUsage = (node) => (node.isSilent ? null : usage(`Node//${node.name}`))

// The total usage of some pods, or null if none has metrics.
export function total(pods) {
  let sum = null
  for (const pod of pods) {
    const podUsage = usage(`Pod/${pod.namespace}/${pod.name}`)
    if (podUsage) sum = { cpu: (sum?.cpu || 0) + podUsage.cpu, memory: (sum?.memory || 0) + podUsage.memory }
  }
  return sum
}
