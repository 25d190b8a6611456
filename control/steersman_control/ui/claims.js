// How full the PersistentVolumeClaims are. Nodes measure only the claims that pods use, and the cluster keeps no history.

import { html } from './vendor/htm-preact.js'
import { listKind } from './discovery.js'
import { bytes, quantity } from './format.js'
import { qualifiedName } from './list.js'
import { Meter, Unknown, useCurrent } from './parts.js'
import { store } from './store.js'

const POLL_MS = 15000
const METRICS = { group: 'metrics.k8s.io', version: 'v1beta1', plural: 'persistentvolumeclaims', namespaced: true }

// The same figures as in `steer get pvc`. A file system reserves some of its capacity, and percentages round up as in df.
function fullness({ usedBytes, availableBytes, capacityBytes, enforced }) {
  const size = enforced ? usedBytes + availableBytes : capacityBytes
  return { used: usedBytes, size, percent: Math.ceil((100 * usedBytes) / Math.max(1, size)) }
}

async function load(namespace) {
  const { items } = await listKind(METRICS, '', undefined, namespace)
  return new Map(items.map((claim) => [qualifiedName(claim.metadata), fullness(claim)]))
}

// Returns a function from a claim's { namespace, name } to its { used, size, percent }, or to undefined.
function useFullness(namespace) {
  const { value } = useCurrent(() => load(namespace), [namespace], POLL_MS)
  return (claim) => value?.get(qualifiedName(claim))
}

// The column for a list of claims.
export function useUsedColumn() {
  const fullnessOf = useFullness(store.namespace)
  const cell = (claim) => {
    const measured = fullnessOf(claim)
    return measured ? html`<${Meter} percent=${measured.percent} detail=${bytes(measured.used)} />` : html`<${Unknown} />`
  }
  return { label: 'Used', number: true, value: (claim) => fullnessOf(claim)?.percent, cell }
}

// The value for a claim's page.
export function ClaimUsage({ metadata, capacity }) {
  const measured = useFullness(metadata.namespace)(metadata)
  if (!measured) return html`<${Unknown} />`
  const size = Math.min(measured.size, quantity(capacity) || Infinity) // a disk image has a little more room than its claim
  return html`<${Meter} percent=${measured.percent} detail=${`${bytes(measured.used)} of ${bytes(size)}`} />`
}
