// An autoscaler's settings, and graphs of its metrics and replicas. Its status has the values that it decided on, so its
// history is the only source that the graphs need.

import { html } from '../vendor/htm-preact.js'
import { call } from '../api.js'
import { quantity } from '../format.js'
import { Graph, MAX_RANGE_MS, MIN_RANGE_MS, UNITS } from '../graph.js'
import { GrafanaLink } from '../monitoring.js'
import { Note, Section, usePolled } from '../parts.js'
import { store } from '../store.js'
import { Tree, code, reference, selectorText } from './facts.js'

const POLL_MS = 60000 // a change of the autoscaler is loaded sooner
const APART_MS = 3000
const MAX_VERSIONS = 1000 // four hours at the default of one decision in 15 seconds
const QUERY_PREFIX = 'query.steersman.io/'
const TARGET_FIELDS = ['averageUtilization', 'averageValue', 'value']

// The part that an entry's `type` names, in spec.metrics or status.currentMetrics. An unmeasured metric has none.
const sourceOf = (entry) => (entry.type ? entry[entry.type[0].toLowerCase() + entry.type.slice(1)] : null)

const sorted = (labels = {}) => Object.fromEntries(Object.entries(labels).sort())

// Names a metric completely, because an autoscaler may use one name with several selectors, containers or objects.
function nameOf({ name, container, metric, describedObject }) {
  const selector = metric?.selector && selectorText({ ...metric.selector, matchLabels: sorted(metric.selector.matchLabels) })
  return [
    metric?.name ?? UNITS[name]?.title ?? name,
    selector && `{${selector}}`,
    container && `of container ${container}`,
    describedObject && `of ${describedObject.kind} ${describedObject.name}`,
  ]
    .filter(Boolean)
    .join(' ')
}

// A metric of spec.metrics: { type, name, field, unit, target, per }.
function describe(entry) {
  const source = sourceOf(entry)
  const field = TARGET_FIELDS.find((candidate) => source.target[candidate] !== undefined)
  const isShare = field === 'averageUtilization'
  return {
    type: entry.type,
    name: nameOf(source),
    field,
    unit: isShare ? UNITS.percent : UNITS[source.name] || UNITS.number,
    target: quantity(source.target[field]),
    per: isShare ? 'of request' : field === 'averageValue' ? 'per pod' : 'in total',
  }
}

// A metric's `target` or `current` value, or null. Entries are matched by name: after an edit, the status is out of date.
function valueIn(entries, part, { type, name, field }) {
  const sources = (entries || []).filter((entry) => entry.type === type).map(sourceOf)
  const source = sources.find((candidate) => candidate && nameOf(candidate) === name && candidate[part]?.[field] !== undefined)
  return source ? quantity(source[part][field]) : null
}

// The versions that were current in the hour before `to`, oldest first, with the last one repeated at `to`.
function inRange(versions, to) {
  const earlier = versions.filter(({ time }) => time <= to)
  const start = to - MAX_RANGE_MS
  const first = Math.max(0, earlier.findLastIndex(({ time }) => time <= start))
  const shown = earlier.slice(first).map((version) => ({ ...version, time: Math.max(version.time, start) }))
  return shown.length ? [...shown, { ...shown.at(-1), time: to }] : []
}

async function loadVersions({ kind, metadata: { namespace, name, uid } }) {
  const versions = await call('versions', { apiVersion: 'autoscaling/v2', kind, namespace, name, limit: MAX_VERSIONS })
  return versions
    .filter((version) => version.uid === uid)
    .map((version) => ({ ...version, time: Date.parse(version.time) }))
    .reverse()
}

// A status without conditions has no values yet. While the target cannot be read, the status keeps its last values.
const isCurrent = ({ conditions }) => Boolean(conditions?.length) && !conditions.some(({ reason }) => reason === 'FailedGetScale')

function MetricGraph({ metric, versions, range }) {
  const samples = versions.map(({ time, spec, status }) => ({
    time,
    highest: isCurrent(status) ? valueIn(status.currentMetrics, 'current', metric) : null,
    target: valueIn(spec.metrics, 'target', metric),
  }))
  const lines = [{ kind: 'limit', label: 'target', value: metric.target, field: 'target', isAlwaysDrawn: true }]
  return html`<${Graph} title=${metric.name} unit=${metric.unit} curve=${metric.per} samples=${samples} lines=${lines} isStepped ...${range} />`
}

function ReplicaGraph({ versions, range }) {
  const samples = versions.map(({ time, spec, status }) => ({
    time,
    highest: isCurrent(status) ? status.currentReplicas || 0 : null,
    minimum: spec.minReplicas,
    maximum: spec.maxReplicas,
  }))
  const { minimum, maximum } = samples.at(-1)
  const lines = [
    { kind: 'request', label: 'minimum', value: minimum, field: 'minimum' },
    { kind: 'limit', label: 'maximum', value: maximum, field: 'maximum' },
  ]
  return html`<${Graph} title="Replicas" unit=${UNITS.count} curve="replicas" samples=${samples} lines=${lines} isStepped ...${range} />`
}

export function AutoscalerGraphs({ object }) {
  const { namespace, name, uid, resourceVersion } = object.metadata
  const { value, message } = usePolled(() => loadVersions(object), [uid, resourceVersion], POLL_MS, APART_MS)
  const to = store.past ? store.now() : Math.max(store.now(), value?.at(-1)?.time ?? 0)
  const versions = inRange(value || [], to)
  const range = { from: Math.min(to - MIN_RANGE_MS, versions[0]?.time ?? to), to }
  const variables = { 'var-namespace': namespace, 'var-autoscaler': name }
  return html`<${Section} title="Metrics and replicas" tools=${html`<${GrafanaLink} board="autoscaling" query=${variables} />`}>
    ${message && html`<${Note}>Cannot read the history: ${message}<//>`}
    ${!message && !versions.length && html`<${Note}>${value ? 'The history does not reach back to this time.' : 'Loading…'}<//>`}
    ${
      versions.length > 0 &&
      html`<div class="graphs">
        ${(versions.at(-1).spec.metrics || []).map(
          (entry) => html`<${MetricGraph} metric=${describe(entry)} versions=${versions} range=${range} />`,
        )}
        <${ReplicaGraph} versions=${versions} range=${range} />
      </div>`
    }
  <//>`
}

export const autoscalerSettings = ({ metadata, spec, status = {} }, namespace) => ({
  Target: reference(spec.scaleTargetRef.kind, spec.scaleTargetRef.name, namespace, spec.scaleTargetRef.apiVersion),
  Replicas: `${status.currentReplicas || 0} current, ${status.desiredReplicas || 0} desired, from ${spec.minReplicas} to ${spec.maxReplicas}`,
  Metrics: spec.metrics
    ?.map(describe)
    .map(({ name, unit, target, per }) => html`<span>${code(name)} with a target of ${unit.format(target)} ${per}</span>`),
  Queries: Object.entries(metadata.annotations || {})
    .filter(([key]) => key.startsWith(QUERY_PREFIX))
    .map(([key, query]) => html`<span>${key.slice(QUERY_PREFIX.length)}: ${code(query)}</span>`),
  'Scaling up': spec.behavior?.scaleUp && html`<${Tree} value=${spec.behavior.scaleUp} />`,
  'Scaling down': spec.behavior?.scaleDown && html`<${Tree} value=${spec.behavior.scaleDown} />`,
})
