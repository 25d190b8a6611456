// What `steer describe` shows of an object: its settings by kind, and the objects that are related to it.

import { html } from '../vendor/htm-preact.js'
import { get } from '../api.js'
import { ClaimUsage } from '../claims.js'
import { keyOf, services, workloads } from '../cluster.js'
import { apiPath } from '../discovery.js'
import { Age, Mark, Section, useLoaded } from '../parts.js'
import { revisionQuery, store } from '../store.js'
import { autoscalerSettings } from './autoscaler.js'
import { Data } from './data.js'
import { Facts, Tree, code, link, pairs, reference, selectorText } from './facts.js'
import { FailoverCopy } from './failover.js'
import { PodSpec } from './pods.js'

const ago = (time) => time && html`<${Age} since=${Date.parse(time)} ago />`

const strategyText = ({ type, rollingUpdate } = {}) => [type, pairs(rollingUpdate, ' ')].filter(Boolean).join(', ')

const replicated = ({ spec, status = {} }) => ({
  Replicas: `${spec.replicas} desired, ${status.readyReplicas || 0} ready, ${status.availableReplicas || 0} available, ${status.replicas || 0} total`,
  'Up to date': status.updatedReplicas,
  Selector: code(selectorText(spec.selector)),
  Strategy: strategyText(spec.strategy || spec.updateStrategy),
  Paused: spec.paused && 'yes',
  'Minimum ready': spec.minReadySeconds > 0 && `${spec.minReadySeconds}s`,
})

const backend = ({ service, resource }, namespace) =>
  service
    ? html`<span>${reference('Service', service.name, namespace)}:${service.port?.number || service.port?.name}</span>`
    : `${resource.kind} ${resource.name}`

// "apiVersion/Kind": (object, namespace) => facts. Other kinds show all their fields as a tree.
const SETTINGS = {
  'apps/v1/Deployment': replicated,
  'apps/v1/ReplicaSet': replicated,
  'apps/v1/StatefulSet': (object, namespace) => ({
    ...replicated(object),
    Service: link('Service', object.spec.serviceName, namespace),
    'Pod management': object.spec.podManagementPolicy,
    'Claim templates': object.spec.volumeClaimTemplates?.map(
      ({ metadata, spec }) => `${metadata.name}: ${spec.resources?.requests?.storage}, ${spec.accessModes?.join(', ')}`,
    ),
  }),
  'apps/v1/DaemonSet': ({ spec, status = {} }) => ({
    Nodes: `${status.desiredNumberScheduled || 0} desired, ${status.numberReady || 0} ready, ${status.updatedNumberScheduled || 0} up to date`,
    Selector: code(selectorText(spec.selector)),
    Strategy: strategyText(spec.updateStrategy),
  }),
  'batch/v1/Job': ({ spec, status = {} }) => ({
    Pods: `${status.active || 0} active, ${status.succeeded || 0} succeeded, ${status.failed || 0} failed`,
    Completions: spec.completions,
    Parallelism: spec.parallelism,
    'Backoff limit': spec.backoffLimit,
    Suspended: spec.suspend && 'yes',
    Started: ago(status.startTime),
    Completed: ago(status.completionTime),
  }),
  'batch/v1/CronJob': ({ spec, status = {} }) => ({
    Schedule: code(spec.schedule),
    'Time zone': spec.timeZone,
    Concurrency: spec.concurrencyPolicy,
    Suspended: spec.suspend && 'yes',
    'Last scheduled': ago(status.lastScheduleTime) || 'never',
    'Last success': ago(status.lastSuccessfulTime),
  }),
  'autoscaling/v2/HorizontalPodAutoscaler': autoscalerSettings,
  'v1/Service': ({ spec }) => ({
    Type: spec.type,
    Selector: code(pairs(spec.selector)),
    Ports: spec.ports?.map(
      ({ name, port, protocol, targetPort }) => `${port}/${protocol} → ${targetPort}${name ? ` (${name})` : ''}`,
    ),
    'Session affinity': spec.sessionAffinity,
    'External traffic': spec.externalTrafficPolicy,
    'Internal traffic': spec.internalTrafficPolicy,
  }),
  'networking.k8s.io/v1/Ingress': ({ spec = {}, status }, namespace) => ({
    Class: spec.ingressClassName,
    Addresses: status?.loadBalancer?.ingress?.map(({ ip, hostname }) => ip || hostname),
    Rules: spec.rules?.flatMap(({ host = '*', http }) =>
      (http?.paths || []).map(
        (rule) => html`<span>${code(host + (rule.path || '/'))} → ${backend(rule.backend, namespace)}</span>`,
      ),
    ),
    'Default backend': spec.defaultBackend && backend(spec.defaultBackend, namespace),
    TLS: spec.tls?.map(
      ({ hosts = ['*'], secretName }) => html`<span>${hosts.join(', ')} ${reference('Secret', secretName, namespace)}</span>`,
    ),
  }),
  'v1/Node': ({ spec = {}, status: { nodeInfo = {}, ...status } = {} }) => ({
    Schedulable: spec.unschedulable ? 'no, cordoned' : 'yes',
    Taints: spec.taints?.map(({ key, value, effect }) => code(`${key}${value ? `=${value}` : ''}:${effect}`)),
    Addresses: status.addresses?.map(({ type, address }) => `${address} (${type})`),
    'Pod range': spec.podCIDR,
    Capacity: pairs(status.capacity, ' '),
    Allocatable: pairs(status.allocatable, ' '),
    System: [nodeInfo.osImage, nodeInfo.architecture].filter(Boolean).join(', '),
    Kernel: nodeInfo.kernelVersion,
    Runtime: nodeInfo.containerRuntimeVersion,
  }),
  'v1/PersistentVolumeClaim': ({ metadata, spec, status = {} }) => ({
    Status: status.phase,
    Volume: link('PersistentVolume', spec.volumeName),
    Requested: spec.resources?.requests?.storage,
    Capacity: status.capacity?.storage,
    Used: html`<${ClaimUsage} metadata=${metadata} capacity=${status?.capacity?.storage} />`,
    'Access modes': spec.accessModes?.join(', '),
    'Storage class': link('StorageClass', spec.storageClassName),
  }),
  'v1/Secret': ({ type, immutable }) => ({ Type: type, Immutable: immutable && 'yes' }),
  'v1/ConfigMap': ({ immutable }) => ({ Immutable: immutable && 'yes' }),
  'v1/Pod': () => ({}),
}

function allFields({ apiVersion: _, kind: __, metadata: ___, status, ...fields }) {
  const { conditions: ____, ...state } = status || {}
  const shown = Object.entries({ ...fields, ...(Object.keys(state).length && { status: state }) })
  return Object.fromEntries(shown.map(([name, value]) => [name, html`<${Tree} value=${value} />`]))
}

export function Description({ object }) {
  const { apiVersion, kind, metadata, spec, status } = object
  const type = `${apiVersion}/${kind}`
  const settings = (SETTINGS[type] || allFields)(object, metadata.namespace)
  const podSpec = type === 'v1/Pod' ? spec : SETTINGS[type] && (spec?.jobTemplate?.spec || spec)?.template?.spec
  return html`${Object.values(settings).some(Boolean) && html`<${Section} title="Settings"><${Facts} facts=${settings} /><//>`}
    ${podSpec && html`<${PodSpec} spec=${podSpec} status=${type === 'v1/Pod' ? status || {} : null} namespace=${metadata.namespace} />`}
    ${type === 'v1/PersistentVolumeClaim' && html`<${FailoverCopy} key=${metadata.uid} claim=${object} />`}
    ${(type === 'v1/Secret' || type === 'v1/ConfigMap') && html`<${Data} object=${object} isSecret=${kind === 'Secret'} />`}`
}

// The ReplicaSets and autoscalers of a workload, which the store does not follow.
async function loadRelated({ apiVersion, kind, metadata: { namespace, name, uid } }) {
  if (apiVersion !== 'apps/v1') return []
  const list = (...place) =>
    get(apiPath([...place, namespace]) + (store.past ? revisionQuery(store.past.revision) : '')).then(
      ({ items }) => items,
      () => [],
    )
  const [replicaSets, autoscalers] = await Promise.all([
    kind === 'Deployment' ? list('apps', 'v1', 'replicasets') : [],
    list('autoscaling', 'v2', 'horizontalpodautoscalers'),
  ])
  const named =
    (relatedKind) =>
    ({ metadata }) => ({ kind: relatedKind, namespace, name: metadata.name })
  return [
    ...autoscalers
      .filter(({ spec }) => spec.scaleTargetRef.kind === kind && spec.scaleTargetRef.name === name)
      .map(named('HorizontalPodAutoscaler')),
    ...replicaSets
      .filter(({ metadata }) => metadata.ownerReferences?.some((owner) => owner.uid === uid))
      .map(named('ReplicaSet')),
  ]
}

// pods: the object's own.
export function Related({ view, object, pods }) {
  const { kind, metadata } = object
  const { namespace = '', name, uid } = metadata
  const { value: loaded = [] } = useLoaded(
    () => loadRelated(object),
    [metadata.annotations?.['deployment.kubernetes.io/revision'], store.past?.revision],
  )
  const ownPods = new Set(kind === 'Node' ? [] : pods.map((pod) => pod.uid))
  const nearby = (items) => items.filter((item) => item.namespace === namespace)
  const serving = nearby(services(view)).filter(({ endpoints }) =>
    endpoints.some((endpoint) => ownPods.has(endpoint.object?.uid)),
  )
  const usesObject = (item) => item.uses?.includes(`${kind}/${name}`)
  const related = [
    ...nearby(workloads(view)).filter(
      (workload) => usesObject(workload) || workload.pods.some((pod) => usesObject(pod) || ownPods.has(pod.uid)),
    ),
    ...(kind === 'Service' ? serving.filter((service) => service.name === name) : serving).flatMap((service) => [
      service,
      ...service.routes.map((route) => route.ingress),
    ]),
    ...nearby(view.list('ingresses')).filter(usesObject),
    ...nearby(view.list('jobs')).filter((job) => job.owner?.uid === uid),
    ...loaded,
  ]
  const unique = new Map(related.map((item) => [keyOf(item), item]))
  unique.delete(keyOf({ kind, namespace, name }))
  return (
    unique.size > 0 &&
    html`<${Section} title="Related objects">
      <ul class="related">
        ${[...unique].map(
          ([key, item]) => html`<li key=${key}>
            ${reference(item.kind, item.name, namespace, item.apiVersion)} ${item.level && html`<${Mark} level=${item.level} />`}
          </li>`,
        )}
      </ul>
    <//>`
  )
}
