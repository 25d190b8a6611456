// Reduces each object to the few fields that lists show, to save memory. The whole object is read when it is opened.

import { quantity } from './format.js'

function common(kind, { metadata }) {
  return {
    kind,
    namespace: metadata.namespace || '',
    name: metadata.name,
    uid: metadata.uid,
    labels: metadata.labels || {},
    created: Date.parse(metadata.creationTimestamp),
    deleting: Boolean(metadata.deletionTimestamp),
    owner: (metadata.ownerReferences || []).find((owner) => owner.controller),
  }
}

const condition = (object, type) => (object.status?.conditions || []).find((entry) => entry.type === type)

export function pod(object) {
  const { spec, status = {}, summary } = object
  const states = status.containerStatuses || []
  const ready = condition(object, 'Ready')?.status === 'True'
  const scheduled = condition(object, 'PodScheduled')
  const unscheduled = scheduled?.status === 'False' ? scheduled : {}
  const word = (summary.status === 'Pending' && unscheduled.reason) || summary.status
  const digest = {
    ...common('Pod', object),
    node: spec.nodeName || '',
    address: status.podIP || '',
    word,
    ready,
    readyContainers: summary.ready,
    containers: summary.total,
    containerNames: [...spec.containers, ...(spec.initContainers || [])].map((container) => container.name),
    defaultContainer: defaultContainer(object),
    runs: Object.fromEntries(
      [...states, ...(status.initContainerStatuses || [])].map(({ name, containerID, state }) => [
        name,
        { id: containerID, running: Boolean(state?.running), started: Date.parse((state?.running || state?.terminated)?.startedAt) },
      ]),
    ),
    uses: summary.uses,
    restarts: summary.restarts,
    image: spec.containers.map((container) => container.image).join(', '),
    asked: { cpu: 0, memory: 0, ...summary.requests },
    ended: status.phase === 'Succeeded' || status.phase === 'Failed',
  }
  digest.workload = workloadOf(digest)
  return digest
}

function defaultContainer({ metadata, spec }) {
  const named = metadata.annotations?.['kubectl.kubernetes.io/default-container']
  return (spec.containers.find(({ name }) => name === named) || spec.containers[0]).name
}

// The pod's top-level workload: the Deployment, not its ReplicaSet.
function workloadOf({ owner, labels, namespace, name }) {
  if (!owner) return `Pod/${namespace}/${name}`
  const hash = labels['pod-template-hash']
  if (owner.kind === 'ReplicaSet' && hash && owner.name.endsWith(`-${hash}`))
    return `Deployment/${namespace}/${owner.name.slice(0, -hash.length - 1)}`
  return `${owner.kind}/${namespace}/${owner.name}`
}

export function node(object) {
  const { spec = {}, status = {} } = object
  const ready = condition(object, 'Ready')
  const pressed = (status.conditions || []).filter((entry) => entry.type !== 'Ready' && entry.status === 'True').map((entry) => entry.type)
  const room = status.allocatable || status.capacity || {}
  const isReady = ready?.status === 'True'
  return {
    ...common('Node', object),
    word: [isReady ? 'Ready' : ready ? 'Not ready' : 'Unknown', ...pressed, spec.unschedulable && 'cordoned']
      .filter(Boolean)
      .join(', '),
    ready: isReady,
    isSilent: ready?.status === 'Unknown',
    room: { cpu: quantity(room.cpu), memory: quantity(room.memory), pods: quantity(room.pods) },
    address: (status.addresses || []).find((entry) => entry.type === 'InternalIP')?.address || '',
    version: status.nodeInfo?.kubeletVersion || '',
  }
}

export function service(object) {
  const { spec = {}, status = {} } = object
  return {
    ...common('Service', object),
    type: spec.clusterIP === 'None' ? 'Headless' : spec.type,
    address: spec.clusterIP && spec.clusterIP !== 'None' ? spec.clusterIP : '',
    outside: [...(status.loadBalancer?.ingress || []).map((entry) => entry.ip || entry.hostname), ...(spec.externalIPs || [])],
    externalName: spec.externalName || '',
    ports: (spec.ports || []).map((port) => ({
      name: port.name || '',
      port: port.port,
      target: port.targetPort ?? port.port,
      nodePort: port.nodePort,
      protocol: port.protocol,
    })),
    selector: spec.selector || null,
  }
}

export function endpointSlice(object) {
  return {
    ...common('EndpointSlice', object),
    service: object.metadata.labels?.['kubernetes.io/service-name'] || '',
    ports: (object.ports || []).map((port) => port.port),
    endpoints: (object.endpoints || []).map((endpoint) => ({
      address: endpoint.addresses[0],
      ready: endpoint.conditions?.ready !== false,
      pod: endpoint.targetRef?.kind === 'Pod' ? endpoint.targetRef.name : '',
      node: endpoint.nodeName || '',
    })),
  }
}

function controller(kind, object, desired, ready) {
  const spec = object.spec.template?.spec || object.spec.jobTemplate?.spec.template.spec
  return {
    ...common(kind, object),
    desired,
    ready,
    uses: object.summary?.uses,
    image: (spec?.containers || []).map((container) => container.image).join(', '),
  }
}

export const deployment = (object) =>
  controller('Deployment', object, object.spec.replicas ?? 1, object.status?.readyReplicas || 0)

export const statefulSet = (object) =>
  controller('StatefulSet', object, object.spec.replicas ?? 1, object.status?.readyReplicas || 0)

export const daemonSet = (object) =>
  controller('DaemonSet', object, object.status?.desiredNumberScheduled || 0, object.status?.numberReady || 0)

export const job = (object) => controller('Job', object, object.spec.completions ?? 1, object.status?.succeeded || 0)

export const cronJob = (object) => ({
  ...controller('CronJob', object, 0, 0),
  schedule: object.spec.schedule,
  suspended: Boolean(object.spec.suspend),
  last: Date.parse(object.status?.lastScheduleTime),
})

export function ingress(object) {
  const { spec = {}, status = {} } = object
  const secured = new Set((spec.tls || []).flatMap((entry) => entry.hosts || []))
  const routes = []
  if (spec.defaultBackend?.service) routes.push({ service: spec.defaultBackend.service.name, url: 'http://*' })
  for (const { host, http } of spec.rules || []) {
    for (const { path, backend } of http?.paths || []) {
      if (backend.service)
        routes.push({
          service: backend.service.name,
          url: `${secured.has(host) ? 'https' : 'http'}://${host || '*'}${path || '/'}`,
        })
    }
  }
  return {
    ...common('Ingress', object),
    routes,
    uses: (spec.tls || []).map(({ secretName }) => `Secret/${secretName}`),
    outside: (status.loadBalancer?.ingress || []).map((entry) => entry.ip || entry.hostname),
  }
}

export function event(object) {
  const about = object.involvedObject || object.regarding || {}
  const times = [
    object.series?.lastObservedTime,
    object.lastTimestamp,
    object.deprecatedLastTimestamp,
    object.eventTime,
    object.metadata.creationTimestamp,
  ]
  return {
    ...common('Event', object),
    time: Date.parse(times.find(Boolean)),
    level: object.type === 'Warning' ? 'warn' : 'ok',
    reason: object.reason || '',
    message: object.message || object.note || '',
    count: object.series?.count || object.count || object.deprecatedCount || 1,
    about: {
      kind: about.kind || '',
      apiVersion: about.apiVersion || 'v1',
      namespace: about.namespace || '',
      name: about.name || '',
      uid: about.uid,
    },
  }
}

export const namespace = (object) => ({
  ...common('Namespace', object),
  grafanaUrl: object.metadata.annotations?.['steersman.io/grafana-url'],
})
