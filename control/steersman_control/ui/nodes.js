// The list of nodes, with what their pods use and request.

import { html } from './vendor/htm-preact.js'
import { nodes } from './cluster.js'
import { bytes, cores } from './format.js'
import { List, NAME, ageColumn, listed } from './list.js'
import { Meter, Unknown } from './parts.js'
import { nodeUsage } from './usage.js'

function usedColumn(label, resource, format) {
  const used = (node) => (node.room[resource] ? nodeUsage(node)?.[resource] : undefined)
  const cell = (node) => {
    if (used(node) === undefined) return html`<${Unknown} />`
    return html`<${Meter} percent=${Math.round((100 * used(node)) / node.room[resource])} detail=${format(used(node))} />`
  }
  return { label, number: true, value: (node) => used(node) / node.room[resource], cell }
}

// Requests are sums over a node's pods, so they are known only to a user who may list all pods.
function requestedColumn(label, resource, format, pods) {
  if (pods.limited || pods.state === 'loading') return { label, number: true, cell: () => html`<${Unknown} />` }
  const cell = (node) => `${format(node.asked[resource])} of ${format(node.room[resource])}`
  return { label, number: true, value: (node) => node.asked[resource], cell }
}

export function NodeList({ view }) {
  const columns = [
    NAME,
    { label: 'Status', value: (node) => node.word, cell: (node) => html`<span class=${node.level}>${node.word}</span>` },
    usedColumn('CPU used', 'cpu', cores),
    usedColumn('Memory used', 'memory', bytes),
    requestedColumn('CPU requests', 'cpu', cores, view.of.pods),
    requestedColumn('Memory requests', 'memory', bytes, view.of.pods),
    requestedColumn('Pods', 'pods', String, view.of.pods),
    { label: 'Address', value: (node) => node.address },
    { label: 'Version', value: (node) => node.version },
    ageColumn('Age', (node) => node.created),
  ]
  return html`<${List}
    title="Nodes" ...${listed(view.of.nodes, nodes(view))} columns=${columns} keyOf=${(node) => node.uid} empty="No nodes found."
  />`
}
