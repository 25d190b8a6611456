// The CPU and memory graphs of a workload, a pod or a node, for the last hour.

import { html, useState } from '../vendor/htm-preact.js'
import { call, get } from '../api.js'
import { events } from '../cluster.js'
import { apiPath } from '../discovery.js'
import { clockTime, plural, quantity } from '../format.js'
import { Graph, MAX_RANGE_MS, MIN_RANGE_MS, UNITS } from '../graph.js'
import { Choice, Note, Section, useLoaded, usePolled } from '../parts.js'
import { store } from '../store.js'

const POLL_MS = 15000 // as often as agents measure
const HISTORY_ENTRIES = 300
const MAX_RESTARTED_PODS = 10 // each costs a request
const RESTART_COUNT = /^status\.(?:initC|c)ontainerStatuses\[(.+)\]\.restartCount$/
const TEMPLATE = /^spec\.(jobTemplate\.spec\.)?template\b/

// { pods, series }, as control/steersman_control/api/metrics/graphs.py describes them.
async function loadUsage({ kind, metadata: { namespace, name, uid } }) {
  if (kind !== 'Node') return get(apiPath(['metrics.k8s.io', 'v1beta1', 'pods', namespace, `uid:${uid}`]))
  const { history } = await get(apiPath(['metrics.k8s.io', 'v1beta1', 'nodes', '', name]))
  const rows = history.map(({ timestamp, usage }) => {
    const [cpu, memory] = [quantity(usage.cpu) * 1e9, quantity(usage.memory)]
    return [Date.parse(timestamp) / 1000, cpu, cpu, memory, memory]
  })
  return { series: { '': rows } }
}

// Rollouts and restarts come from the objects' history, which also has rollbacks and deleted pods.
async function loadMarks({ apiVersion, kind, metadata: { namespace = '', name } }, restartedPods) {
  const marks = []
  const read = async (object, pattern, describe) => {
    const { entries = [] } = await call('history', { ...object, namespace, limit: HISTORY_ENTRIES })
    for (const { time, changes = [] } of entries) {
      const matching = changes.filter(({ path }) => pattern.test(path))
      if (matching.length) marks.push(...describe(matching).map((mark) => ({ ...mark, time: Date.parse(time) })))
    }
  }
  if (kind !== 'Pod' && kind !== 'Node')
    await read({ apiVersion, kind, name }, TEMPLATE, (changes) => [
      {
        kind: 'rollout',
        text: `Changed ${changes.map(({ path }) => path.replace(TEMPLATE, '').replace(/^\.(spec\.)?/, '')).join(', ')}`,
      },
    ])
  for (const pod of restartedPods)
    await read({ apiVersion: 'v1', kind: 'Pod', name: pod }, RESTART_COUNT, (changes) =>
      changes
        .filter(({ before = 0, after }) => Number(after) > Number(before))
        .map(({ path }) => ({ kind: 'restart', text: `Container ${RESTART_COUNT.exec(path)[1]} of ${pod} restarted` })),
    )
  return marks.sort((a, b) => b.time - a.time)
}

// The names of the pods that have restarted. Of deleted pods, only the events tell.
function restarted(view, namespace, pods, measuredPods) {
  const repeated = events(view).filter(
    ({ about, reason, count }) =>
      about.namespace === namespace &&
      (reason === 'BackOff' || (reason === 'Started' && count > 1)) &&
      measuredPods.includes(about.name),
  )
  return [...new Set([...pods.filter((pod) => pod.restarts).map((pod) => pod.name), ...repeated.map(({ about }) => about.name)])]
}

function linesOf(resource, spec, container) {
  const { resources } = [...(spec.containers || []), ...(spec.initContainers || [])].find(({ name }) => name === container) || {}
  return ['request', 'limit'].map((kind) => {
    const [own, shared] = [resources, spec.resources].map((owner) => quantity(owner?.[`${kind}s`]?.[resource]))
    return { kind, label: !own && shared ? `pod ${kind}` : kind, value: own || shared }
  })
}

const nodeLines = (resource, node) => [
  { kind: 'request', label: 'requests', value: node.asked[resource] },
  { kind: 'limit', label: 'allocatable', value: node.room[resource] },
]

// `node` is the digest if the object is a node.
export function UsageGraphs({ view, object, pods, node }) {
  const { namespace, uid, generation } = object.metadata
  const [chosen, choose] = useState('')
  const usage = usePolled(() => loadUsage(object), [uid], POLL_MS)
  const { series = {}, pods: measuredPods = [] } = usage.value || {}
  const restartedPods = node ? [] : restarted(view, namespace, pods, measuredPods)
  const restarts = pods.reduce((sum, pod) => sum + pod.restarts, 0)
  const history = usePolled(
    () => loadMarks(object, restartedPods.slice(0, MAX_RESTARTED_PODS)),
    [uid, generation, restarts, restartedPods.length],
    MIN_RANGE_MS,
  )
  // Unlike the template, a pod has the defaults of LimitRanges and any injected containers.
  const newest = !node && pods.toSorted((a, b) => b.created - a.created)[0]
  const pod = useLoaded(
    async () => newest && get(apiPath(['core', 'v1', 'pods', namespace, newest.name])),
    [newest?.uid, generation],
  )
  const spec = pod.value?.spec || (object.spec?.jobTemplate || object).spec?.template?.spec || object.spec || {}

  const containers = [...new Set([...(spec.containers || []).map(({ name }) => name), ...Object.keys(series)])]
  const container = [chosen, newest?.defaultContainer].find((name) => containers.includes(name)) ?? containers[0]
  const to = store.now()
  const isInRange = (time) => time <= to && time >= to - MAX_RANGE_MS
  const rows = (Object.hasOwn(series, container) ? series[container] : []).filter(([seconds]) => isInRange(seconds * 1000))
  const marks = (history.value || []).filter(({ time }) => isInRange(time))
  const from = Math.min(to - MIN_RANGE_MS, ...rows.map(([seconds]) => seconds * 1000), ...marks.map(({ time }) => time))
  const graph = (resource, column, unit) => html`<${Graph}
    unit=${UNITS[resource]} from=${from} to=${to} marks=${marks} lines=${node ? nodeLines(resource, node) : linesOf(resource, spec, container)}
    samples=${rows.map((row) => ({ time: row[0] * 1000, highest: row[column] / unit, average: row[column + 1] / unit }))}
  />`
  const choice =
    containers.length > 1 && html`<${Choice} label="Container" options=${containers} value=${container} onChange=${choose} />`
  return html`<${Section} title="Resource usage" tools=${choice}>
    ${usage.message && html`<${Note}>Cannot read the metrics: ${usage.message}<//>`}
    ${
      rows.length || marks.length
        ? html`<div class="graphs">${graph('cpu', 1, 1e9)}${graph('memory', 3, 1)}</div>`
        : !usage.message && html`<${Note}>${usage.value ? 'Nothing was measured in the last hour.' : 'Loading…'}<//>`
    }
    ${marks.length > 0 && html`<${Marks} marks=${marks} />`}
    ${history.message && html`<${Note}>Restarts and rollouts are not marked: ${history.message}<//>`}
    ${restartedPods.length > MAX_RESTARTED_PODS && html`<${Note}>Only the restarts of ${MAX_RESTARTED_PODS} of ${restartedPods.length} pods are marked.<//>`}
  <//>`
}

const Marks = ({ marks }) =>
  html`<details class="marks">
    <summary>
      ${['rollout', 'restart'].map((kind) => {
        const count = marks.filter((mark) => mark.kind === kind).length
        return count > 0 && html`<span><i class=${kind}></i>${plural(count, kind)}</span>`
      })}
    </summary>
    <ul>${marks.map(({ kind, time, text }) => html`<li><i class=${kind}></i><time>${clockTime(time)}</time> ${text}</li>`)}</ul>
  </details>`
