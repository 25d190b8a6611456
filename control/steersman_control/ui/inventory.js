// The lists of images, Helm releases, Compose projects, backups, deleted volumes and users.

import { html } from './vendor/htm-preact.js'
import { canAct } from './actions/dialog.js'
import * as actions from './actions/inventory.js'
import { about, get, local } from './api.js'
import { workloads } from './cluster.js'
import { useReleaseColumn } from './composereleases.js'
import { worst } from './health.js'
import { METADATA, apiPath, listKind } from './discovery.js'
import { bytes, decodeBase64, fullTime, span } from './format.js'
import { List, ageColumn, marked, qualifiedName } from './list.js'
import { Age, Mark, Name, usePolled } from './parts.js'
import { href, hrefOf } from './route.js'
import { revisionQuery, store } from './store.js'

const POLL_MS = 120000 // most of these lists start a process
const TRASH_POLL_MS = 3000
const TRASH = apiPath(['storage.steersman.io', 'v1', 'trashedvolumes'])
const PROJECT_LABEL = 'compose.steersman.io/project'
const SECRETS = { group: 'core', version: 'v1', plural: 'secrets', namespaced: true }
const LAST_BACKUP = apiPath(['core', 'v1', 'configmaps', 'kube-system', 'steersman-last-backup'])

// A list with buttons. rowActions: row => its actions. create: the action that adds a row.
function Inventory({ columns, rowActions, create, ...list }) {
  const isAllowed = (action) => action?.isAllowed
  const hasActions = canAct() && (isAllowed(create) || list.rows?.some((row) => rowActions(row).some(isAllowed)))
  if (!hasActions) return html`<${List} ...${list} columns=${columns} />`
  const buttons = { label: 'Actions', number: true, cell: (row) => html`<${actions.Buttons} actions=${rowActions(row)} />` }
  const createButton = html`<${actions.Buttons} actions=${[create]} />`
  return html`<${List} ...${list} columns=${[...columns, buttons]} actions=${createButton} />`
}

const statusColumn = (levelOf) => ({
  label: 'Status',
  value: ({ status }) => status,
  cell: ({ status }) => marked(levelOf(status), status),
})

async function commandList(what) {
  if (!about.local) throw new Error(`Open the dashboard with \`steer ui\` to see this list, or run \`steer ${what} list\`.`)
  return (await local('list', { what, namespace: store.namespace }))[`${what}s`]
}

const IMAGE_COLUMNS = [
  { label: 'Image', value: (image) => `${image.name}:${image.tag}` },
  {
    label: 'Digest',
    value: (image) => image.digest.slice(7, 19),
    cell: (image) => html`<code title=${image.digest}>${image.digest.slice(7, 19)}</code>`,
  },
  {
    label: 'Size',
    number: true,
    value: (image) => image.size,
    cell: (image) => (image.missing ? marked('bad', 'missing') : bytes(image.size)),
  },
  { label: 'Namespace', value: (image) => image.namespace || 'all' },
  ageColumn('Pushed', (image) => Date.parse(image.pushed), true),
  { label: 'Pushed by', value: (image) => image.by },
]

export function Images() {
  const { value, message } = usePolled(() => commandList('image'), [store.namespace], POLL_MS)
  const empty = "The cluster's registry has no images. Add one with `steer image build` or `steer image pull`."
  return html`<${Inventory} title="Images" rows=${value} columns=${IMAGE_COLUMNS} keywords=${(image) => [image.digest]}
    rowActions=${actions.imageActions} create=${actions.pullImage()} message=${message} empty=${empty} />`
}

const pastQuery = () => (store.past ? revisionQuery(store.past.revision).replace('?', '&') : '')

// Helm keeps each revision of a release in a Secret, as gzipped JSON in a second layer of Base64.
async function releases() {
  const { items } = await listKind(SECRETS, `?labelSelector=owner%3Dhelm${pastQuery()}`, METADATA)
  const revisions = items.map((item) => item.metadata).sort((a, b) => a.labels.version - b.labels.version)
  const latest = new Map(revisions.map((revision) => [`${revision.namespace}/${revision.labels.name}`, revision]))
  return Promise.all(
    [...latest.values()].map(async ({ namespace, name, labels, creationTimestamp }) => {
      const chart = await chartOf(namespace, name).catch(() => ({ name: '(unreadable)' }))
      const own = revisions.filter((revision) => revision.namespace === namespace && revision.labels.name === labels.name)
      return { ...labels, namespace, chart, revisions: own.toReversed(), updated: Date.parse(creationTimestamp) }
    }),
  )
}

async function chartOf(namespace, name) {
  const { items } = await get(`${apiPath(['core', 'v1', 'secrets', namespace])}?fieldSelector=metadata.name%3D${name}${pastQuery()}`)
  const [{ data }] = items
  const json = new Blob([decodeBase64(atob(data.release))]).stream().pipeThrough(new DecompressionStream('gzip'))
  return (await new Response(json).json()).chart.metadata
}

const searchLink = (row, query) => html`<${Name} object=${row} target=${href(['search', query])} />`
const RELEASE_LEVELS = { deployed: 'ok', failed: 'bad', uninstalled: 'done', superseded: 'done' }
const RELEASE_COLUMNS = [
  { label: 'Release', value: qualifiedName, cell: (release) => searchLink(release, `${release.namespace} ${release.name}`) },
  statusColumn((status) => RELEASE_LEVELS[status] || 'new'),
  { label: 'Revision', number: true, value: (release) => Number(release.version) },
  { label: 'Chart', value: ({ chart }) => [chart.name, chart.version].filter(Boolean).join(' ') },
  { label: 'App version', value: ({ chart }) => chart.appVersion },
  ageColumn('Updated', (release) => release.updated, true),
]

export function Releases() {
  const { value, message } = usePolled(releases, [store.namespace, store.past?.revision], POLL_MS)
  const empty = 'No Helm releases found. Install one with `steer package install` or `helm install`.'
  return html`<${Inventory} title="Helm releases" rows=${value} columns=${RELEASE_COLUMNS} rowActions=${actions.releaseActions} message=${message} empty=${empty} />`
}

const serviceLink = (service) => html`<a class="chip" href=${hrefOf(service)}><${Mark} level=${service.level} />${service.name}</a>`
const PROJECT_COLUMNS = [
  {
    label: 'Project',
    value: qualifiedName,
    cell: (project) =>
      marked(
        worst(project.services.map((service) => service.level)),
        searchLink(project, `${project.namespace} project=${project.name}`),
      ),
  },
  {
    label: 'Services',
    value: (project) => project.services.map((service) => service.name).join(' '),
    cell: (project) => html`<span>${project.services.map(serviceLink)}</span>`,
  },
  ageColumn('Created', (project) => Math.min(...project.services.map((service) => service.created)), true),
]

export function Projects({ view, inside }) {
  const lastRelease = useReleaseColumn()
  const columns = store.past ? PROJECT_COLUMNS : PROJECT_COLUMNS.toSpliced(2, 0, lastRelease)
  const projects = new Map()
  for (const workload of workloads(view).filter(inside)) {
    const name = workload.labels[PROJECT_LABEL]
    const key = `${workload.namespace}/${name}`
    if (name && !projects.has(key)) projects.set(key, { name, namespace: workload.namespace, services: [] })
    if (name) projects.get(key).services.push(workload)
  }
  return html`<${Inventory}
    title="Compose projects" rows=${[...projects.values()]} columns=${columns} message=${view.of.deployments.message}
    rowActions=${actions.projectActions} empty="No Compose projects found. Start one with \`steer compose up\`."
  />`
}

const BACKUP_COLUMNS = [
  { label: 'Backup', value: (backup) => backup.id },
  statusColumn((status) => (/^complete$/i.test(status) ? 'ok' : 'warn')),
  { label: 'Cluster', value: (backup) => backup.cluster },
  { label: 'Volumes', number: true, value: (backup) => backup.volumes },
  { label: 'Size', number: true, value: (backup) => backup.size, cell: (backup) => bytes(backup.size) },
  ageColumn('Created', (backup) => Date.parse(backup.time), true),
]

export function Backups() {
  const last = usePolled(() => get(LAST_BACKUP).catch((error) => (error.code === 404 ? {} : Promise.reject(error))), [], POLL_MS)
  const { value, message } = usePolled(() => commandList('backup'), [], POLL_MS)
  const record = last.value?.data
  const hint =
    !about.hasRepository && message?.includes('--repo')
      ? 'To list, verify and restore backups, set RESTIC_REPOSITORY and RESTIC_PASSWORD_FILE before you run `steer ui`.'
      : message
  return html`<${Inventory} title="Backups" rows=${value?.toReversed()} columns=${BACKUP_COLUMNS}
    rowActions=${actions.backupActions} create=${actions.backUp(about.hasRepository)}
    message=${hint} empty="The repository has no backups.">
    <p class="lead">
      ${
        record
          ? html`The last complete backup is ${record.id}, made <${Age} since=${Date.parse(record.time)} ago />, in <code>${record.repository}</code>.`
          : last.value
            ? marked('warn', html`This cluster has no record of a backup. Create one with <code>steer backup create</code>.`)
            : last.message
      }
    </p>
  <//>`
}

const TRASH_COLUMNS = [
  { label: 'Claim', value: (volume) => volume.claim || volume.name },
  { label: 'Status', value: (volume) => volume.status },
  { label: 'Size', number: true, value: (volume) => volume.capacity },
  { label: 'Node', value: (volume) => volume.node },
  ageColumn('Deleted', (volume) => Date.parse(volume.deleted), true),
  {
    label: 'Expires',
    value: (volume) => Date.parse(volume.expires),
    cell: (volume) => `in ${span(Date.parse(volume.expires) - store.present())}`,
  },
]

// Changes when the trash does. A user of one namespace may list that namespace's part of it, but not watch it.
async function trashVersion() {
  let query = ''
  if (store.live.of.pods.limited) {
    const { name, uid } = (await get(apiPath(['core', 'v1', 'namespaces', '', store.namespace]))).metadata
    query = `?${new URLSearchParams({ fieldSelector: `spec.namespace=${name},spec.namespaceUID=${uid}` })}`
  }
  const { items } = await get(TRASH + query, { accept: METADATA })
  return items.map(({ metadata }) => metadata.resourceVersion).join()
}

export function Trash({ inside }) {
  const version = usePolled(trashVersion, [], TRASH_POLL_MS).value || ''
  const { value, message } = usePolled(() => commandList('volume'), [store.namespace, version], POLL_MS)
  const rows = value?.filter(({ deleted, claim }) => deleted && inside({ namespace: claim.split('/')[0] }))
  return html`<${Inventory}
    title="Deleted volumes" rows=${rows} columns=${TRASH_COLUMNS} rowActions=${actions.volumeActions} message=${message} empty="The trash is empty."
  />`
}

const USER_LEVELS = { Active: 'ok', External: 'ok', Expired: 'warn', Revoked: 'done' }
const USER_COLUMNS = [
  { label: 'User', value: (user) => user.name },
  statusColumn((status) => USER_LEVELS[status]),
  { label: 'Roles', value: (user) => user.roles.join(', ') || null },
  { label: 'Groups', value: (user) => user.groups.join(', ') || null },
  {
    label: 'Certificate expires',
    value: (user) => Date.parse(user.expires),
    cell: (user) => user.expires && html`<span title=${fullTime(user.expires)}>${new Date(user.expires).toLocaleDateString()}</span>`,
  },
]

export function Users() {
  const { value, message } = usePolled(() => commandList('user'), [], POLL_MS)
  const empty = 'No users found. Add one with `steer user add`.'
  return html`<${Inventory} title="Users" rows=${value} columns=${USER_COLUMNS}
    rowActions=${actions.userActions} create=${actions.addUser()} message=${message} empty=${empty} />`
}
