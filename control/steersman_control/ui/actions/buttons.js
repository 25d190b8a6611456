// The actions that an object's page offers, with their parameters.
//
// A drain ignores DaemonSets, and gives up after two minutes. Its undo moves no pods back. A fix that recreated a pod
// or a Job has no undo.

import { html, useEffect } from '../vendor/htm-preact.js'
import { get } from '../api.js'
import { apiPath } from '../discovery.js'
import { span } from '../format.js'
import { Note, usePolled } from '../parts.js'
import { may, mayOn } from '../permissions.js'
import { store } from '../store.js'
import { VOLUME_CAVEAT, canAct, openAction } from './dialog.js'

const SCALABLE = ['apps/v1/Deployment', 'apps/v1/StatefulSet', 'apps/v1/ReplicaSet', 'v1/ReplicationController']
const ROLLED_OUT = ['apps/v1/Deployment', 'apps/v1/StatefulSet', 'apps/v1/DaemonSet']
const REVISION = 'deployment.kubernetes.io/revision'
const MAX_JOB_NAME = 63
const REVISIONS_POLL_MS = 30000
export const PODS_CAVEAT =
  'Undo cannot bring back stopped pods or the files in their containers and emptyDir volumes. It starts new pods.'
const DELETE_CAVEATS = {
  Pod: 'Undo cannot bring back the files in the containers and emptyDir volumes. A pod with a controller is replaced anyway.',
  PersistentVolumeClaim: VOLUME_CAVEAT,
  PersistentVolume: VOLUME_CAVEAT,
  Namespace: `This deletes everything in the namespace. ${VOLUME_CAVEAT}`,
  CustomResourceDefinition:
    'This deletes all objects of this kind. Undo cannot bring back what their controller deletes in turn.',
  Service: 'Undo recreates the Service, unless its addresses or node ports have been given to another Service meanwhile.',
  Node: 'This also deletes the pods of the node. Undo recreates the Node object, but the machine may have to join again.',
  Job: 'Undo cannot bring back the pods, and only the end of their logs is kept. A Job that has not finished starts again.',
}

// By action: whether the user may perform it on an object.
const PERMISSIONS = {
  scale: (object) => mayOn('patch', object, 'scale'),
  restart: (object) => mayOn('patch', object),
  rollback: (object) => mayOn('patch', object),
  run: (object) => may('create', 'jobs.batch', object.metadata.namespace),
  cordon: (object) => mayOn('patch', object),
  drain: (object) => [mayOn('patch', object), may('list', 'pods')].every(Boolean),
  delete: (object) => mayOn('delete', object),
}

// The fields of a request that identify an object.
export const target = ({ apiVersion, kind, metadata: { namespace = '', name, uid } }) => ({
  apiVersion,
  kind,
  namespace,
  name,
  uid,
})

export const titleOf = (verb, { kind, metadata: { namespace, name } }) =>
  `${verb} ${kind} ${namespace ? `${namespace}/` : ''}${name}`

export function ActionButtons({ object }) {
  if (!canAct()) return null
  const open = ({ request, ...action }) =>
    openAction({ title: titleOf(action.verb.replace(' now', ''), object), ...action, request: { ...target(object), ...request } })
  return html`<div class="actions" role="group" aria-label="Actions">
    ${actionsOf(object).filter((action) => PERMISSIONS[action.request.action](object)).map((action) => html`<button type="button" key=${action.verb} onClick=${() => open(action)}>${action.verb}</button>`)}
  </div>`
}

function actionsOf({ apiVersion, kind, metadata, spec = {} }) {
  const type = `${apiVersion}/${kind}`
  const actions = []
  const add = (verb, request, more) => actions.push({ verb, request, ...more })
  if (SCALABLE.includes(type)) {
    const deletesClaims = spec.persistentVolumeClaimRetentionPolicy?.whenScaled === 'Delete'
    const caveat = deletesClaims && `Scaling down deletes the claims of the removed pods. ${VOLUME_CAVEAT}`
    add('Scale', { action: 'scale', replicas: spec.replicas ?? 1 }, { Form: Replicas, check: checkReplicas, caveat })
  }
  if (ROLLED_OUT.includes(type)) {
    add('Restart', { action: 'restart' }, { caveat: PODS_CAVEAT })
    add('Roll back', { action: 'rollback', revision: 0 }, { Form: Revisions, check: checkRevision, caveat: PODS_CAVEAT })
  }
  if (type === 'batch/v1/CronJob') {
    const suffix = `-manual-${Date.now().toString(36).slice(-6)}`
    const job = metadata.name.slice(0, MAX_JOB_NAME - suffix.length).replace(/[.-]+$/, '') + suffix
    add(
      'Run now',
      { action: 'run', job },
      { Form: JobName, caveat: 'Undo deletes the Job. It cannot revert what the Job has done.' },
    )
  }
  if (type === 'v1/Node') {
    add(spec.unschedulable ? 'Uncordon' : 'Cordon', { action: 'cordon', unschedulable: !spec.unschedulable })
    const caveat = 'Undo uncordons the node. It does not move pods back, and cannot bring back their emptyDir data.'
    add('Drain', { action: 'drain' }, { Form: DrainOptions, caveat, dangerous: true })
  }
  if (!metadata.deletionTimestamp) {
    const deletesClaims = spec.persistentVolumeClaimRetentionPolicy?.whenDeleted === 'Delete'
    const caveat = deletesClaims
      ? `This also deletes the claims of the pods. ${VOLUME_CAVEAT}`
      : DELETE_CAVEATS[kind] ||
        (spec.template || spec.jobTemplate
          ? PODS_CAVEAT
          : 'Undo recreates the object with a new UID. It cannot bring back data that a controller deletes with the object.')
    add('Delete', { action: 'delete' }, { caveat, dangerous: true })
  }
  return actions
}

// An empty field must not count as zero replicas.
const checkReplicas = ({ replicas }) => (Number.isInteger(replicas) ? '' : 'Enter a whole number of replicas, 0 or more.')

const checkRevision = ({ revision }) => (revision ? '' : 'No revision is selected.')

const Replicas = ({ request, update }) =>
  html`<label>Replicas <input
    type="number" min="0" autofocus value=${request.replicas}
    onInput=${({ target: { value } }) => update({ replicas: /^\d{1,9}$/.test(value) ? Number(value) : value })}
  /></label>`

const JobName = ({ request, update }) =>
  html`<label>Job name <input size="60" value=${request.job} onInput=${(event) => update({ job: event.target.value })} /></label>`

function DrainOptions({ request, update }) {
  const option = (name, label) =>
    html`<label><input type="checkbox" checked=${request[name]} onChange=${() => update({ [name]: !request[name] })} /> ${label}</label>`
  return html`${option('force', 'Also evict pods without a controller, which are not recreated (--force)')}
    ${option('deleteEmptydirData', 'Also evict pods with emptyDir volumes, whose data is deleted (--delete-emptydir-data)')}`
}

// A workload's earlier revisions, the newest first.
async function earlierRevisions({ kind, namespace, uid }) {
  const { items } = await get(apiPath(['apps', 'v1', kind === 'Deployment' ? 'replicasets' : 'controllerrevisions', namespace]))
  return items
    .filter(({ metadata }) => metadata.ownerReferences?.some((owner) => owner.uid === uid))
    .map(({ metadata, revision, spec, data }) => ({
      number: revision ?? Number(metadata.annotations?.[REVISION]),
      images: (spec || data.spec).template.spec.containers.map((container) => container.image).join(', '),
      created: Date.parse(metadata.creationTimestamp),
    }))
    .sort((a, b) => b.number - a.number)
    .slice(1)
}

// The request names the revision that is shown. It stays the same if the history changes while the dialog is open.
function Revisions({ request, update, forecast }) {
  const { value: revisions, message } = usePolled(() => earlierRevisions(request), [forecast?.basis], REVISIONS_POLL_MS)
  const { revision } = request
  useEffect(() => {
    if (!revision && revisions?.length) update({ revision: revisions[0].number })
  }, [revision, revisions])
  if (!revisions?.length) return html`<${Note}>${message || (revisions ? 'There is no earlier revision.' : 'Loading…')}<//>`
  const isListed = revisions.some(({ number }) => number === revision)
  return html`<label>Revision <select onChange=${(event) => update({ revision: Number(event.target.value) })}>
    ${revision > 0 && !isListed && html`<option value=${revision} selected>${revision}: no longer an earlier revision</option>`}
    ${revisions.map(
      ({ number, images, created }) =>
        html`<option key=${number} value=${number} selected=${number === revision}>${number}: ${images}, created ${span(store.now() - created)} ago</option>`,
    )}
  </select></label>`
}
