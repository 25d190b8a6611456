// Tables of pods: all of them, or those of one object.

import { html } from './vendor/htm-preact.js'
import { sortedPods } from './cluster.js'
import { bytes, cores } from './format.js'
import { List, NAME, ageColumn, listed, marked } from './list.js'
import { Name } from './parts.js'
import { Rows } from './rows.js'
import { total } from './usage.js'

// The CPU or memory that the pods of a row use together.
export function usageColumn(label, resource, podsOf) {
  const format = resource === 'cpu' ? cores : bytes
  const value = (row) => total(podsOf(row))?.[resource] ?? null
  const cell = (row) => (value(row) === null ? html`<span class="faint" title="Not measured">–</span>` : format(value(row)))
  return { label, number: true, value, cell }
}

export const podName = (pod) => marked(pod.level, html`<${Name} object=${pod} plain />`)
export const podStatus = (pod) => html`<span class=${pod.level}>${pod.word}</span>`
export const podReadiness = (pod) => `${pod.readyContainers}/${pod.containers}`
export const podNode = (pod) => html`<span class="faint">${pod.node || 'unscheduled'}</span>`

const COLUMNS = [
  { label: 'Status', value: (pod) => pod.word, cell: podStatus },
  { label: 'Ready', value: (pod) => pod.readyContainers / pod.containers, cell: podReadiness },
  usageColumn('CPU', 'cpu', (pod) => [pod]),
  usageColumn('Memory', 'memory', (pod) => [pod]),
  { label: 'Restarts', number: true, value: (pod) => pod.restarts, cell: (pod) => pod.restarts || null },
  { label: 'Node', value: (pod) => pod.node, cell: podNode },
  ageColumn('Age', (pod) => pod.created),
]

const keyOf = (pod) => pod.uid

export const PodList = ({ view, inside }) =>
  html`<${List}
    title="Pods" ...${listed(view.of.pods, sortedPods(view).filter(inside))} columns=${[NAME, ...COLUMNS]} keyOf=${keyOf}
    keywords=${(pod) => [podReadiness(pod), pod.address]} empty="No pods found."
  />`

export function Pods({ pods }) {
  const name = { label: 'Name', value: (pod) => pod.name, cell: podName }
  return html`<${Rows} label="Pods of this object" rows=${pods} columns=${[name, ...COLUMNS]} keyOf=${keyOf} />`
}
