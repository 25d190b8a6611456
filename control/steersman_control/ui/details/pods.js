// The containers, volumes and scheduling rules of a pod or of a pod template.

import { html } from '../vendor/htm-preact.js'
import { plural } from '../format.js'
import { Age, Mark, Section } from '../parts.js'
import { Facts, Tree, code, link, pairs, reference } from './facts.js'

const STARTING = [undefined, 'ContainerCreating', 'PodInitializing', 'WaitingForAttach']

// status: of a pod. A template has none.
export function PodSpec({ spec, status, namespace }) {
  const statuses = ['containerStatuses', 'initContainerStatuses', 'ephemeralContainerStatuses'].flatMap(
    (field) => status?.[field] || [],
  )
  const containers = [
    ...spec.containers.map((container) => [container, '']),
    ...(spec.initContainers || []).map((container) => [
      container,
      container.restartPolicy === 'Always' ? 'sidecar' : 'init container',
    ]),
    ...(spec.ephemeralContainers || []).map((container) => [container, 'debug container']),
  ]
  const settings = {
    'Service account': link('ServiceAccount', spec.serviceAccountName, namespace),
    'Pull secrets': spec.imagePullSecrets?.map(({ name }) => reference('Secret', name, namespace)),
    'Restart policy': spec.restartPolicy,
    'QoS class': status?.qosClass,
    'Priority class': spec.priorityClassName,
    'Host network': spec.hostNetwork && 'yes',
    'Node selector': pairs(spec.nodeSelector),
    Tolerations: spec.tolerations?.map(tolerationText),
    Affinity: tree(spec.affinity),
    'Topology spread': tree(spec.topologySpreadConstraints),
    Security: tree(spec.securityContext),
  }
  return html`<${Section} title="Containers">
      <ul class="containers">
        ${containers.map(
          ([container, role]) => html`<li key=${container.name}>
            <${Container}
              container=${container} role=${role} namespace=${namespace}
              status=${status && (statuses.find(({ name }) => name === container.name) || {})}
            />
          </li>`,
        )}
      </ul>
    <//>
    ${
      spec.volumes?.length > 0 &&
      html`<${Section} title="Volumes">
      <${Facts} facts=${Object.fromEntries(spec.volumes.map(({ name, ...source }) => [name, volumeSources(source, namespace)]))} />
    <//>`
    }
    <${Section} title="Pod settings"><${Facts} facts=${settings} /><//>`
}

const tree = (value) => Object.keys(value || {}).length > 0 && html`<${Tree} value=${value} />`

const tolerationText = ({ key = 'any taint', value, effect, tolerationSeconds }) =>
  `${key}${value ? `=${value}` : ''}${effect ? `:${effect}` : ''}${tolerationSeconds === undefined ? '' : ` for ${tolerationSeconds}s`}`

// A container's own state. The pod's health comes from the member.
function levelOf(state, detail, status, role) {
  if (state === 'running') return status.ready || role ? 'ok' : 'warn'
  if (state === 'terminated') return detail.exitCode ? 'bad' : 'done'
  return STARTING.includes(detail.reason) ? 'new' : 'bad'
}

function Container({ container, role, status, namespace }) {
  const [[state, detail] = ['waiting', {}]] = Object.entries(status?.state || {})
  const level = status && levelOf(state, detail, status, role)
  const last = status?.lastState?.terminated
  const words = [...(container.command || []), ...(container.args || [])]
  const facts = {
    Image: code(container.image),
    [container.command ? 'Command' : 'Arguments']: code(
      words.map((word) => (/^[^\s'"]+$/.test(word) ? word : JSON.stringify(word))).join(' '),
    ),
    Ports: container.ports
      ?.map((port) => `${port.containerPort}/${port.protocol || 'TCP'}${port.name ? ` (${port.name})` : ''}`)
      .join(', '),
    Requests: pairs(container.resources?.requests, ' '),
    Limits: pairs(container.resources?.limits, ' '),
    Environment: [
      ...(container.envFrom || []).map((source) => environmentSource(source, namespace)),
      ...(container.env || []).map((variable) => environmentVariable(variable, namespace)),
    ],
    Mounts: container.volumeMounts?.map(
      ({ mountPath, name, subPath, readOnly }) =>
        html`<span>${code(mountPath)} <span class="faint">from ${name}${subPath && `/${subPath}`}${readOnly && ', read-only'}</span></span>`,
    ),
    'Startup probe': probeText(container.startupProbe),
    'Readiness probe': probeText(container.readinessProbe),
    'Liveness probe': probeText(container.livenessProbe),
    Security: tree(container.securityContext),
    'Last run':
      last && html`<span>${last.reason}, exit code ${last.exitCode}, <${Age} since=${Date.parse(last.finishedAt)} ago /></span>`,
  }
  return html`<p>
      ${level && html`<${Mark} level=${level} />`}<strong>${container.name}</strong> <span class="faint">${role}</span>
      ${level && html` <span class=${level}>${detail.reason || state}</span>`}
      ${state === 'terminated' && html` <span class="faint">exit code ${detail.exitCode}</span>`}
      ${status?.restartCount > 0 && html` <span class="faint">${plural(status.restartCount, 'restart')}</span>`}
    </p>
    ${detail.message && html`<p class=${level}>${detail.message}</p>`}
    <${Facts} facts=${facts} />`
}

function environmentSource({ prefix, secretRef, configMapRef }, namespace) {
  const source = reference(secretRef ? 'Secret' : 'ConfigMap', (secretRef || configMapRef)?.name, namespace)
  return html`<span><span class="faint">all keys of</span> ${source}${prefix && html` with the prefix ${code(prefix)}`}</span>`
}

function environmentVariable({ name, value = '', valueFrom }, namespace) {
  if (!valueFrom) return code(`${name}=${value}`)
  const { secretKeyRef, configMapKeyRef, fieldRef, resourceFieldRef } = valueFrom
  const keyRef = secretKeyRef || configMapKeyRef
  const source = keyRef
    ? html`key ${keyRef.key} of ${reference(secretKeyRef ? 'Secret' : 'ConfigMap', keyRef.name, namespace)}${keyRef.optional && ' (optional)'}`
    : fieldRef?.fieldPath || resourceFieldRef?.resource || JSON.stringify(valueFrom)
  return html`<span>${code(name)} <span class="faint">from</span> ${source}</span>`
}

function probeText(probe) {
  if (!probe) return ''
  const { httpGet, tcpSocket, grpc, exec, periodSeconds, timeoutSeconds, failureThreshold, initialDelaySeconds } = probe
  const check = httpGet
    ? `${httpGet.scheme || 'HTTP'} GET :${httpGet.port}${httpGet.path || '/'}`
    : exec
      ? (exec.command || []).join(' ')
      : `${grpc ? 'gRPC' : 'TCP'} :${(grpc || tcpSocket)?.port}`
  const timing = `every ${periodSeconds}s, timeout ${timeoutSeconds}s, fails after ${plural(failureThreshold ?? 3, 'attempt')}`
  return html`<span>${code(check)} <span class="faint">${timing}${initialDelaySeconds > 0 && `, starts after ${initialDelaySeconds}s`}</span></span>`
}

// A line for each source. Only a projected volume has several.
function volumeSources(source, namespace) {
  const [[type, options] = ['emptyDir', {}]] = Object.entries(source)
  if (type === 'projected') return (options.sources || []).flatMap((inner) => volumeSources(inner, namespace))
  if (type === 'configMap') return [reference('ConfigMap', options.name, namespace)]
  if (type === 'secret') return [reference('Secret', options.secretName || options.name, namespace)]
  if (type === 'persistentVolumeClaim') return [reference('PersistentVolumeClaim', options.claimName, namespace)]
  const scalars = Object.entries(options).filter(([, value]) => typeof value !== 'object' && value !== '')
  return [html`<span>${type} <span class="faint">${pairs(Object.fromEntries(scalars), ' ')}</span></span>`]
}
