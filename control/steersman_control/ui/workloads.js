// Deployments, Jobs and whatever else has pods, with their pods.

import { html, useState } from './vendor/htm-preact.js'
import { workloads } from './cluster.js'
import { plural } from './format.js'
import { List, ageColumn, listed, marked, qualifiedName } from './list.js'
import { Name, Squares, refusal, useRemembered } from './parts.js'
import { podName, podNode, podReadiness, podStatus, usageColumn } from './pods.js'
import { Rows } from './rows.js'

const MAX_SQUARES = 20 // pods that are drawn in a row

function readiness({ kind, ready, desired, schedule, pods, suspended, isAsleep }) {
  if (isAsleep) return 'asleep'
  if (kind === 'CronJob') return suspended ? 'suspended' : schedule
  if (kind === 'Pod') return pods[0]?.word
  return `${ready}/${desired}`
}

const shortImage = (text) =>
  text
    .split(', ')
    .map((name) => name.replace(/^.*\//, '').replace(/@sha256:(.{8}).*/, '@$1'))
    .join(', ')

// An `inner` row is a pod below its workload.
const podsOf = (row) => (row.inner ? [row] : row.pods)
const either = (workloadCell, podCell) => (row) => (row.inner ? podCell(row) : workloadCell(row))
const restarts = (row) => podsOf(row).reduce((sum, pod) => sum + pod.restarts, 0)

function squares({ pods }) {
  if (pods.length > MAX_SQUARES) return html`<span class="faint">${plural(pods.length, 'pod')}</span>`
  return pods.length > 0 && html`<${Squares} pods=${pods} width=${MAX_SQUARES * 12} />`
}

const IMAGE = {
  label: 'Image, node',
  value: (workload) => shortImage(workload.image),
  cell: either(({ image }) => html`<span class="faint" title=${image}>${shortImage(image)}</span>`, podNode),
}

// The properties of a table of workloads, in which an expanded workload is followed by its pods.
function useTable() {
  const [opened, setOpened] = useRemembered('opened workloads', [])
  const isOpen = ({ key }) => opened.includes(key)
  const toggle = (workload) => setOpened(isOpen(workload) ? opened.filter((key) => key !== workload.key) : [...opened, workload.key])
  const name = (workload) =>
    html`<button
        type="button" class="open" aria-expanded=${isOpen(workload)} aria-label=${`Pods of ${workload.name}`}
        disabled=${workload.alone || !workload.pods.length} onClick=${() => toggle(workload)}
      ></button>
      ${marked(workload.level, html`<${Name} object=${workload} /> <span class="kind">${workload.kind}</span>`)}`
  return {
    columns: [
      { label: 'Name', value: (workload) => `${qualifiedName(workload)} ${workload.kind}`, cell: either(name, podName) },
      { label: 'Pods', value: (workload) => workload.pods.length, cell: either(squares, podStatus) },
      { label: 'Ready', value: (workload) => workload.ready / workload.desired, cell: either(readiness, podReadiness) },
      usageColumn('CPU', 'cpu', podsOf),
      usageColumn('Memory', 'memory', podsOf),
      { label: 'Restarts', number: true, value: restarts, cell: (row) => restarts(row) || null },
      IMAGE,
      ageColumn('Age', (row) => row.created),
    ],
    keyOf: (row) => (row.inner ? row.uid : row.key),
    innerRows: (workload) => (isOpen(workload) ? workload.pods.map((pod) => ({ ...pod, inner: true })) : []),
  }
}

// The overview's table, which is too narrow for images.
export function WorkloadRows({ items }) {
  const { columns, ...table } = useTable()
  return html`<${Rows} label="Least healthy workloads" rows=${items} columns=${columns.filter((column) => column !== IMAGE)} ...${table} />`
}

export function Workloads({ view, inside }) {
  const [onlyUnhealthy, setOnlyUnhealthy] = useState(false)
  const all = workloads(view).filter(inside)
  const unhealthy = all.filter((workload) => workload.level === 'bad' || workload.level === 'warn')
  const tools = html`<label>
    <input type="checkbox" checked=${onlyUnhealthy} onChange=${() => setOnlyUnhealthy(!onlyUnhealthy)} /> Unhealthy only (${unhealthy.length})
  </label>`
  return html`<${List}
    title="Workloads" ...${listed(view.of.pods, onlyUnhealthy ? unhealthy : all)} ...${useTable()} tools=${tools}
    keywords=${(workload) => [readiness(workload), ...workload.pods.map((pod) => pod.word)]}
    empty=${onlyUnhealthy ? 'All workloads are healthy.' : 'No workloads found.'}
  >
    ${all.length ? refusal(view, 'pods', 'deployments') : view.of.pods.state === 'live' && refusal(view, 'deployments')}
  <//>`
}
