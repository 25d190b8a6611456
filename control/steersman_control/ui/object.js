// The page of one object: status, related objects, resource usage, logs, history and YAML.

import { html, useEffect, useState } from './vendor/htm-preact.js'
import { ActionButtons } from './actions/buttons.js'
import { canAct } from './actions/dialog.js'
import { LAST_APPLIED, Yaml, hasDraft } from './actions/editor.js'
import { Terminal } from './actions/terminal.js'
import { getExactly, parseExactly, socket } from './api.js'
import { events, keyOf, nodes, services, workloads } from './cluster.js'
import { KINDS_WITH_LOGS } from './deletedpods.js'
import { AutoscalerGraphs } from './details/autoscaler.js'
import { Description, Related } from './details/describe.js'
import { Facts, code, link, reference } from './details/facts.js'
import { UsageGraphs } from './details/graphs.js'
import { TrafficGraph } from './details/traffic.js'
import * as digests from './digests.js'
import { METADATA, apiPath, discovery, listKind } from './discovery.js'
import { History } from './history.js'
import { Log } from './log.js'
import { Age, Mark, Name, Note, Section, refusal, usePolled } from './parts.js'
import { may } from './permissions.js'
import { Pods } from './pods.js'
import { href, hrefOf } from './route.js'
import { Way } from './services.js'
import { revisionQuery, store } from './store.js'
import { Why } from './why.js'

const RETRY_MS = 3000
const OWNERS_POLL_MS = 60000
const REPLICA_SETS = { group: 'apps', version: 'v1', plural: 'replicasets', namespaced: true }
const MAX_EVENTS = 40 // in the summary
const BUILT_IN = ['v1', 'apps/v1', 'batch/v1'] // custom kinds may have the same names as theirs

// The last state stays while the connection is lost, which the page's banner says, and after a deletion.
function afterFailure(last, { code, message }) {
  if (!last.object || code === 403) return { message, isMissing: code === 404 }
  return { ...last, gone: last.gone || code === 404 }
}

// The full object, either live or at the selected time: { object, message, gone, isMissing }.
function useObject(parts) {
  const [state, setState] = useState({})
  const path = apiPath(parts)
  const revision = store.past?.revision
  useEffect(() => {
    let watch
    let timer = 0
    let cancelled = false
    let expired = false // the object is older than the revisions that a watch can start from
    const selector = `fieldSelector=${encodeURIComponent(`metadata.name=${parts[4]}`)}`
    const listPath = apiPath(parts.slice(0, 4))
    const read = async () => {
      try {
        if (revision) {
          const list = await getExactly(`${listPath}${revisionQuery(revision)}&${selector}`)
          const object = list.items[0] && { kind: list.kind.replace(/List$/, ''), apiVersion: list.apiVersion, ...list.items[0] }
          if (!cancelled) setState({ object, message: object ? '' : 'This object did not exist at the selected time.' })
          return
        }
        const object = await getExactly(path)
        if (cancelled) return
        setState({ object })
        watch = socket(`${listPath}?watch=1&resourceVersion=${expired ? 0 : object.metadata.resourceVersion}&${selector}`, 'watch')
        watch.onmessage = ({ data }) => {
          const { type, object: updated } = parseExactly(data)
          if (type === 'ERROR') expired = true
          else if (type !== 'BOOKMARK') setState({ object: updated, gone: type === 'DELETED' })
        }
        watch.onclose = () => cancelled || (timer = setTimeout(read, RETRY_MS))
      } catch (error) {
        if (cancelled) return
        setState((last) => afterFailure(revision ? {} : last, error))
        timer = setTimeout(read, RETRY_MS)
      }
    }
    read()
    return () => {
      cancelled = true
      clearTimeout(timer)
      watch?.close()
    }
  }, [path, revision])
  return state
}

// The UIDs that own an object's pods: its own, and those of the ReplicaSets of a custom workload.
function useOwners(view, object) {
  const { uid, namespace } = object?.metadata || {}
  const isCustom = Boolean(namespace) && !BUILT_IN.includes(object.apiVersion)
  const sets = isCustom ? view.list('pods').filter((pod) => pod.namespace === namespace && pod.owner?.kind === 'ReplicaSet') : []
  const load = async () =>
    sets.length && listKind(REPLICA_SETS, view.revision ? revisionQuery(view.revision) : '', METADATA, namespace)
  const { value } = usePolled(load, [uid, view, String([...new Set(sets.map((pod) => pod.owner.uid))])], OWNERS_POLL_MS)
  const owned = (value?.items || []).filter(({ metadata }) => metadata.ownerReferences?.some((owner) => owner.uid === uid))
  return [uid, ...owned.map(({ metadata }) => metadata.uid)]
}

// tabs: { name: label }. The tab '' is the default.
const Tabs = ({ parts, tabs, tab }) =>
  html`<nav aria-label="About this object">
    ${Object.entries(tabs).map(
      ([name, label]) =>
        html`<a href=${href(['object', ...parts], name && { tab: name })} aria-current=${name === tab ? 'page' : null}>${label}</a>`,
    )}
  </nav>`

// The page of an object that does not exist: its history with Undo, the logs that are kept, and the user's draft.
function MissingObject({ parts, asked, served: { kind, namespaced } }) {
  const [group, version, plural, , name] = parts
  const namespace = namespaced ? parts[3] : ''
  const object = { apiVersion: group === 'core' ? version : `${group}/${version}`, kind, metadata: { namespace, name } }
  const tabs = {
    history: 'History',
    ...(Object.hasOwn(KINDS_WITH_LOGS, plural) && { log: 'Logs' }),
    ...(hasDraft(parts) && { yaml: 'YAML' }),
  }
  const tab = asked.get('tab') in tabs ? asked.get('tab') : kind === 'Pod' ? 'log' : 'history'
  return html`<div class="fill">
    <header class="object">
      <p class="faint">${kind}${namespace && ` in ${namespace}`}</p>
      <h1>${name}</h1>
      <p class="bad">This object does not exist. If it was deleted recently, its history says by whom.</p>
      <${Tabs} parts=${parts} tabs=${tabs} tab=${tab} />
    </header>
    ${tab === 'history' && html`<${History} object=${object} hidden=${kind === 'Secret'} />`}
    ${tab === 'log' && html`<${Log} pods=${[]} subject=${{ kind, namespace, name }} />`}
    ${tab === 'yaml' && html`<${Yaml} parts=${parts} gone />`}
  </div>`
}

export function ObjectPage({ view, parts, asked }) {
  const { object, message, gone, isMissing } = useObject(parts)
  const owners = useOwners(view, object)
  const served = isMissing && discovery.kinds.find(({ group, plural }) => group === parts[0] && plural === parts[2])
  if (served) return html`<${MissingObject} parts=${parts} asked=${asked} served=${served} />`
  if (!object) return html`<div class="scroll"><h1>${parts[4]}</h1><${Note}>${message || 'Loading…'}<//></div>`
  const { kind, metadata } = object
  const objectRef = { kind, namespace: metadata.namespace || '', name: metadata.name, apiVersion: object.apiVersion }
  const about = findDigest(view, objectRef)
  const { level } = about || view.health.of(objectRef)
  const isPod = kind === 'Pod' && object.apiVersion === 'v1'
  const isUnlisted = isPod && !about && !gone // the user may read this pod, but not list it
  const ownedPods = () => about?.pods || view.list('pods').filter((pod) => owners.includes(pod.owner?.uid))
  const pods = isUnlisted ? [digests.pod({ ...object, summary: {} })] : isPod && about ? [about] : ownedPods()
  const isWorkload = Boolean(object.spec?.template || object.spec?.jobTemplate) && BUILT_IN.includes(object.apiVersion)
  const hasContainers = kind !== 'Node' && (kind === 'Pod' || isWorkload || pods.length > 0)
  const mayOnPods = (verb, subresource) => may(verb, `pods/${subresource}`, objectRef.namespace, isPod ? objectRef.name : '')
  const tabs = {
    '': 'Overview',
    ...(hasContainers && mayOnPods('get', 'log') !== false && { log: 'Logs' }),
    ...(hasContainers && canAct() && mayOnPods('create', 'exec') !== false && { terminal: 'Terminal' }),
    history: 'History',
    yaml: 'YAML',
  }
  const tab = asked.get('tab') in tabs ? asked.get('tab') : ''
  const isSecret = kind === 'Secret'
  const noPods = !isPod && (view.of.pods.state === 'loading' ? html`<${Note}>Loading…<//>` : refusal(view, 'pods'))
  return html`<div class="fill">
    <header class="object">
      <p class="faint">
        ${kind}
        ${objectRef.namespace && html` in <a href=${hrefOf({ kind: 'Namespace', name: objectRef.namespace })}>${objectRef.namespace}</a>`}
      </p>
      <div class="heading">
        <h1>${level && html`<${Mark} level=${level} />`}${objectRef.name}</h1>
        ${!gone && html`<${ActionButtons} object=${object} />`}
      </div>
      ${gone && html`<p class="bad">This object has been deleted. Its last state is shown.</p>`}
      <${Tabs} parts=${parts} tabs=${tabs} tab=${tab} />
    </header>
    ${tab === 'log' && (noPods || html`<${Log} key=${parts.join('/')} pods=${pods} subject=${objectRef} />`)}
    ${tab === 'terminal' && (noPods || html`<${Terminal} parts=${parts} pods=${pods} />`)}
    ${tab === 'history' && html`<${History} object=${object} hidden=${isSecret} />`}
    ${tab === 'yaml' && html`<${Yaml} parts=${parts} object=${object} isSecret=${isSecret} gone=${gone} />`}
    ${tab === '' && html`<${Summary} view=${view} parts=${parts} object=${object} objectRef=${objectRef} about=${about} pods=${pods} />`}
  </div>`
}

// Find an object's digest in the view.
function findDigest(view, objectRef) {
  if (!BUILT_IN.includes(objectRef.apiVersion))
    return workloads(view).find((workload) => workload.key === keyOf(objectRef) && workload.apiVersion === objectRef.apiVersion)
  if (objectRef.kind === 'Node') return nodes(view).find(({ name }) => name === objectRef.name)
  if (objectRef.kind === 'Service') {
    const match = services(view).find((service) => keyOf(service) === keyOf(objectRef))
    return match && { ...match, pods: match.endpoints.map((endpoint) => endpoint.object).filter(Boolean) }
  }
  if (objectRef.kind === 'Pod') return view.of.pods.items.get(`${objectRef.namespace}/${objectRef.name}`)
  return workloads(view).find((workload) => workload.key === keyOf(objectRef))
}

function Summary({ view, parts, object, objectRef, about, pods }) {
  const names = new Set(pods.map((pod) => pod.name))
  const isNode = objectRef.kind === 'Node'
  const isAutoscaler = objectRef.kind === 'HorizontalPodAutoscaler' && objectRef.apiVersion.startsWith('autoscaling/')
  const isIngress = objectRef.kind === 'Ingress' && objectRef.apiVersion === 'networking.k8s.io/v1'
  const hasUsage = objectRef.kind !== 'Service' && (isNode || objectRef.namespace) && (about || pods.length > 0)
  const ownEvents = events(view).filter(
    ({ about: other, namespace }) =>
      (other.kind === objectRef.kind && other.name === objectRef.name && (other.namespace || '') === objectRef.namespace) ||
      (!isNode && other.kind === 'Pod' && namespace === objectRef.namespace && names.has(other.name)),
  )
  return html`<div class="scroll summary" tabindex="0">
    <div>
      <${Why} key=${view.revision} parts=${parts} object=${object} about=${about} pods=${pods} />
      ${isAutoscaler && html`<${AutoscalerGraphs} object=${object} />`}
      ${isIngress && html`<${TrafficGraph} object=${object} />`}
      ${hasUsage && html`<${UsageGraphs} view=${view} object=${object} pods=${pods} node=${isNode && about} />`}
      ${objectRef.kind === 'Service' && about && html`<${Section} title="Endpoints">${refusal(view, 'endpointSlices') || html`<${Way} service=${about} />`}<//>`}
      ${
        objectRef.kind !== 'Pod' &&
        pods.length > 0 &&
        html`<${Section} title="Pods" note=${pods.length}>
        <div class="table"><${Pods} pods=${pods} /></div>
      <//>`
      }
      <${Description} object=${object} />
      ${
        ownEvents.length > 0 &&
        html`<${Section} title="Events">
        <ol class="latest">
          ${ownEvents.slice(0, MAX_EVENTS).map(
            (event) => html`<li key=${event.uid}>
              <${Age} since=${event.time} />
              <div>
                <span class=${event.level === 'warn' ? 'warn' : ''}>${event.reason}</span> ${
                  event.about.name !== objectRef.name && html`<${Name} object=${event.about} plain />`
                }${event.count > 1 && html`<span class="faint"> ${event.count} times</span>`}
                <p>${event.message}</p>
              </div>
            </li>`,
          )}
        </ol>
      <//>`
      }
    </div>
    <aside>
      <${Related} view=${view} object=${object} pods=${pods} />
      <${Metadata} object=${object} about=${about} />
    </aside>
  </div>`
}

function Metadata({ object, about }) {
  const { metadata, spec, status } = object
  const owner = (metadata.ownerReferences || []).find((candidate) => candidate.controller)
  const conditions = Array.isArray(status?.conditions) ? status.conditions : []
  const pairs = (mapping) => Object.entries(mapping || {}).filter(([name]) => name !== LAST_APPLIED)
  const facts = {
    Created: html`<${Age} since=${Date.parse(metadata.creationTimestamp)} ago />`,
    Terminating: metadata.deletionTimestamp && 'yes',
    Finalizers: metadata.finalizers,
    Owner: owner && reference(owner.kind, owner.name, metadata.namespace, owner.apiVersion),
    Node: typeof spec?.nodeName === 'string' && link('Node', spec.nodeName),
    Address: code(about?.address),
    Version: about?.version,
  }
  return html`<${Section} title="Details">
      <${Facts} facts=${facts} />
    <//>
    ${
      conditions.length > 0 &&
      html`<${Section} title="Conditions">
      <dl class="facts">
        ${conditions.map(
          (condition) => html`<div key=${condition.type}>
            <dt>${condition.type}</dt>
            <dd>
              <span title=${condition.message}>${condition.status}</span> <${Age} since=${Date.parse(condition.lastTransitionTime)} />
            </dd>
            ${condition.reason && html`<dd class="reason faint">${condition.reason}</dd>`}
          </div>`,
        )}
      </dl>
    <//>`
    }
    ${['labels', 'annotations'].map(
      (field) =>
        pairs(metadata[field]).length > 0 &&
        html`<${Section} title=${field === 'labels' ? 'Labels' : 'Annotations'}>
          <ul class="pairs">
            ${pairs(metadata[field]).map(
              ([name, value]) => html`<li title=${`${name}=${value}`}><span class="faint">${name}=</span>${value}</li>`,
            )}
          </ul>
        <//>`,
    )}`
}
