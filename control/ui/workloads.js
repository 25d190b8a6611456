// Deployments, Jobs and whatever else has pods, with their pods.

import { html, useState } from './vendor/htm-preact.js'
import { workloads } from './cluster.js'
import { bytes, cores, plural } from './format.js'
import { Age, Mark, Name, Note, Squares, refusal } from './parts.js'
import { Rows } from './rows.js'
import { total } from './usage.js'

const MAX_SQUARES = 20 // pods that are drawn in a row

const opened = new Set() // stays while the page is open

export function readiness({ kind, ready, desired, schedule, pods, suspended }) {
  if (kind === 'CronJob') return suspended ? 'suspended' : schedule
  if (kind === 'Pod') return pods[0]?.word
  return `${ready}/${desired}`
}

const image = (text) =>
  text
    .split(', ')
    .map((name) => name.replace(/^.*\//, '').replace(/@sha256:(.{8}).*/, '@$1'))
    .join(', ')

const podCells = (pod, qualified) => {
  const used = total([pod])
  return [
    html`<${Mark} level=${pod.level} /><${Name} object=${pod} plain=${!qualified} />`,
    html`<span class=${pod.level}>${pod.word}</span>`,
    html`${pod.readyContainers}/${pod.containers}`,
    used ? cores(used.cpu) : '',
    used ? bytes(used.memory) : '',
    pod.restarts || '',
    html`<span class="faint">${pod.node || 'unscheduled'}</span>`,
    html`<${Age} since=${pod.created} />`,
  ]
}

const COLUMNS = [
  { label: 'Name' },
  { label: 'Pods' },
  { label: 'Ready' },
  { label: 'CPU', number: true },
  { label: 'Memory', number: true },
  { label: 'Restarts', number: true },
  { label: 'Image, node' },
  { label: 'Age', number: true },
]

// A table of workloads. An expanded workload is followed by its pods.
export function WorkloadRows({ items, whole }) {
  const [, redraw] = useState(0)
  const rows = items.flatMap((workload) => (opened.has(workload.key) ? [workload, ...workload.pods.map((pod) => ({ ...pod, inner: true }))] : [workload]))
  const toggle = (key) => {
    if (!opened.delete(key)) opened.add(key)
    redraw((count) => count + 1)
  }
  const cells = (row) => {
    if (row.inner) return podCells(row)
    const used = total(row.pods)
    const restarts = row.pods.reduce((sum, pod) => sum + pod.restarts, 0)
    return [
      html`<button
        type="button"
        class="open"
        aria-expanded=${opened.has(row.key)}
        aria-label=${`Pods of ${row.name}`}
        disabled=${row.alone || !row.pods.length}
        onClick=${() => toggle(row.key)}
      ></button
        ><${Mark} level=${row.level} /><${Name} object=${row} /><span class="kind">${row.kind}</span>`,
      row.pods.length > MAX_SQUARES
        ? html`<span class="faint">${plural(row.pods.length, 'pod')}</span>`
        : html`<${Squares} pods=${row.pods} width=${MAX_SQUARES * 12} />`,
      readiness(row),
      used ? cores(used.cpu) : '',
      used ? bytes(used.memory) : '',
      restarts || '',
      html`<span class="faint" title=${row.image}>${image(row.image)}</span>`,
      html`<${Age} since=${row.created} />`,
    ]
  }
  return html`<${Rows}
    kind="workloads" label="Workloads" rows=${rows} columns=${COLUMNS} cells=${cells}
    keyOf=${(row) => row.uid + (row.inner ? 'inner' : row.key)}
    nested whole=${whole}
  />`
}

export function Workloads({ view, inside }) {
  const [onlyUnhealthy, setOnlyUnhealthy] = useState(false)
  const all = workloads(view).filter(inside)
  const unhealthy = all.filter((workload) => workload.level === 'bad' || workload.level === 'warn')
  const visible = onlyUnhealthy ? unhealthy : all
  return html`<div class="fill">
    <div class="title">
      <h1>Workloads <small>${all.length}</small></h1>
      <label>
        <input type="checkbox" checked=${onlyUnhealthy} onChange=${() => setOnlyUnhealthy(!onlyUnhealthy)} /> Unhealthy only (${unhealthy.length})
      </label>
    </div>
    ${refusal(view, 'pods', 'deployments')}
    ${
      visible.length
        ? html`<${WorkloadRows} items=${visible} />`
        : html`<${Note}>${onlyUnhealthy ? 'All workloads are healthy.' : 'No workloads found.'}<//>`
    }
  </div>`
}

// The pods of something, as a table of their own. `qualified` adds their namespaces.
export function Pods({ pods, qualified }) {
  const columns = [
    { label: 'Pod', sort: (pod) => pod.name },
    { label: 'Status', sort: (pod) => pod.word },
    { label: 'Ready', sort: (pod) => pod.readyContainers / pod.containers },
    { label: 'CPU', number: true, sort: (pod) => total([pod])?.cpu || 0 },
    { label: 'Memory', number: true, sort: (pod) => total([pod])?.memory || 0 },
    { label: 'Restarts', number: true, sort: (pod) => pod.restarts },
    { label: 'Node', sort: (pod) => pod.node },
    { label: 'Age', number: true, sort: (pod) => -pod.created },
  ]
  return html`<${Rows} kind="pods" label="Pods" rows=${pods} columns=${columns} cells=${(pod) => podCells(pod, qualified)} keyOf=${(pod) => pod.uid} />`
}
