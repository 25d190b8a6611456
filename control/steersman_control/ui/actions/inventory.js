// The actions on images, Helm releases, Compose projects, backups, deleted volumes and users.
//
// The dashboard has no Compose files, so it ignores `depends_on`, and does not run an exited service again.
// Uninstalling a release keeps its history. Restoring a backup never overwrites existing data.

import { html } from '../vendor/htm-preact.js'
import { fullTime } from '../format.js'
import { may } from '../permissions.js'
import { scope, store } from '../store.js'
import { Field, openCommand } from './command.js'
import { VOLUME_CAVEAT, openAction } from './dialog.js'

// An action is offered if it `isAllowed`.
export const Buttons = ({ actions }) =>
  actions.filter((action) => action?.isAllowed).map((action) => {
    const title = [action.verb, action.subject].filter(Boolean).join(' ')
    const open = () => (action.command ? openCommand : openAction)({ title, ...action })
    return html`<button type="button" key=${action.verb} aria-label=${title} onClick=${open}>${action.verb}</button>`
  })

// The images that all namespaces share are authorized by their paths.
const mayOnImages = (verb, namespace) =>
  namespace ? may(verb, 'images.steersman.io', namespace) : may(verb === 'create' ? 'put' : verb, '/v2/')

export const pullImage = () => ({
  verb: 'Pull image',
  command: 'pull-image',
  isAllowed: mayOnImages('create', store.namespace),
  parameters: { namespace: store.namespace },
  fields: { image: { label: 'Image', hint: 'nginx:1.27' } },
})

export function imageActions({ name, tag, namespace }) {
  const image = `${name}:${tag}`
  const common = { subject: `image ${image}`, parameters: { image, namespace } }
  return [
    {
      ...common,
      verb: 'Tag',
      command: 'tag-image',
      isAllowed: mayOnImages('create', namespace),
      fields: { tag: { label: 'New name', hint: 'web:stable' } },
      caveat: 'An image that already has the new name loses it.',
    },
    {
      ...common,
      verb: 'Remove',
      command: 'remove-image',
      isAllowed: mayOnImages('delete', namespace),
      dangerous: true,
      caveat:
        'This cannot be undone. Running containers are not affected, but new pods can no longer pull this image from the cluster.',
    },
  ]
}

// `revisions` are the metadata of the release's Secrets, the newest first.
export function releaseActions({ name, namespace, status, revisions }) {
  const subject = `release ${namespace}/${name}`
  const targets = status === 'uninstalled' ? revisions : revisions.slice(1)
  const preferred = targets.find(({ labels }) => labels.status !== 'failed') || targets[0]
  const options = targets.map(({ labels, creationTimestamp }) => [
    labels.version,
    `${labels.version}: ${labels.status}, ${fullTime(creationTimestamp)}`,
  ])
  return [
    preferred && {
      verb: 'Roll back',
      subject,
      command: 'roll-back-release',
      isAllowed: may('create', 'secrets', namespace),
      parameters: { name, namespace, revision: preferred.labels.version },
      fields: { revision: { label: 'Revision', options } },
      caveat:
        "This runs the chart's rollback hooks, and deletes the objects that the revision does not have. Data in claims is not rolled back. Pods that are replaced lose the files in their containers and emptyDir volumes.",
    },
    status !== 'uninstalled' && {
      verb: 'Uninstall',
      subject,
      command: 'uninstall-release',
      isAllowed: may('update', 'secrets', namespace),
      parameters: { name, namespace },
      dangerous: true,
      typed: name,
      caveat:
        "This deletes the release's objects, including the claims in its chart and the files in its pods' emptyDir volumes. Roll back recreates the objects, and restores claims that are still in the trash.",
    },
  ]
}

export function projectActions({ name, namespace }) {
  const lost = 'The logs and the files outside volumes are lost.'
  const unordered = 'All services start at once, without waiting for their dependencies.'
  const action = (label, verb, caveat) => ({
    verb: label,
    subject: `project ${name}`,
    request: { action: 'compose', namespace, project: name, verb },
    isAllowed: may(verb === 'down' ? 'delete' : 'patch', 'deployments.apps', namespace),
    caveat,
  })
  return [
    action('Start', 'start', unordered),
    action('Stop', 'stop', 'The containers keep their files and logs.'),
    action('Restart', 'restart', unordered),
    {
      ...action('Remove', 'down', `${lost} Volumes are kept, but anonymous volumes are not used again. ${VOLUME_CAVEAT}`),
      dangerous: true,
      Form: ({ request, update }) =>
        html`<${Field} label=${`Type ${name} to confirm`} value=${request.typed} onChange=${(typed) => update({ typed })} />`,
      check: ({ typed }) => (typed === name ? '' : "Type the project's name to see the forecast."),
    },
  ]
}

export const backUp = (hasRepository) => ({
  verb: 'Back up now',
  command: hasRepository ? 'create-backup' : 'run-backup-schedule',
  isAllowed: may('list', 'secrets'),
  caveat: `Writes to a volume may wait while it is copied.${hasRepository ? '' : ' The backup counts towards the number that the schedule keeps.'}`,
})

export const backupActions = ({ id }) => [
  { verb: 'Verify', subject: `backup ${id}`, command: 'verify-backup', parameters: { backup: id }, isAllowed: true },
  {
    verb: 'Restore',
    subject: `from backup ${id}`,
    command: 'restore-backup',
    isAllowed: may('create', 'persistentvolumeclaims', store.namespace),
    parameters: { backup: id, namespace: store.namespace },
    fields: {
      namespace: { label: 'Namespace' },
      claim: { label: 'Claim', hint: 'Empty restores the whole namespace', optional: true },
      into: { label: 'Restore as', hint: 'Empty keeps the name', optional: true },
    },
    caveat: 'Existing objects and data are not changed. To get an earlier state beside them, restore it under another name.',
  },
]

export function volumeActions({ name: volume, claim: key, status }) {
  const [namespace, claim] = key.split('/')
  const common = { subject: `volume ${key || volume}`, parameters: { volume, namespace: namespace || scope(), claim } }
  return [
    status !== 'Erasing' && {
      ...common,
      verb: 'Restore',
      command: 'restore-volume',
      isAllowed: may('create', 'persistentvolumeclaims', common.parameters.namespace),
      // An administrator's explicit namespace hands the data over. Other users need it only to find the volume.
      parameters: { volume, claim, namespace: store.live.of.pods.limited ? common.parameters.namespace : '' },
      fields: {
        namespace: { label: 'Namespace', hint: "Empty uses the volume's own", optional: true },
        claim: { label: 'Claim' },
      },
      caveat: 'If you enter a namespace, its users get the data, even if it comes from an earlier namespace of the same name.',
    },
    status === 'Trashed' && {
      ...common,
      verb: 'Erase',
      command: 'erase-volume',
      isAllowed: may('delete', 'persistentvolumeclaims', common.parameters.namespace),
      dangerous: true,
      typed: claim || volume,
      caveat: 'This erases the data at once, and cannot be undone. It may be the newest copy of that data.',
    },
  ]
}

export const addUser = () => ({
  verb: 'Add user',
  command: 'add-user',
  isAllowed: may('create', 'users.cluster'),
  parameters: { namespace: scope(), role: 'view' },
  fields: {
    name: { label: 'User name' },
    namespace: { label: 'Namespace' },
    role: { label: 'Role', options: ['view', 'edit', 'admin'].map((role) => [role, role]) },
  },
  saveAs: ({ name }) => `${name}.kubeconfig`,
  caveat: "Download a new user's kubeconfig in the next step. It contains the user's private key, and the cluster keeps no copy. With edit or admin, a namespace without a Pod Security level gets the level baseline.",
})

export const userActions = ({ name, status }) => [
  status !== 'Revoked' && {
    verb: 'Revoke',
    subject: `user ${name}`,
    command: 'revoke-user',
    isAllowed: may('delete', 'users.cluster', '', name),
    parameters: { name },
    dangerous: true,
    caveat: "The user's certificates, tokens and open sessions stop working at once. To give access back, add the user again.",
  },
]
