// The releases of Compose projects. Their stored form is defined in common/steersman_common/pods/composereleases.py.

import { html } from './vendor/htm-preact.js'
import { get } from './api.js'
import { METADATA, apiPath, listKind } from './discovery.js'
import { List, ageColumn, marked } from './list.js'
import { usePolled } from './parts.js'
import { href } from './route.js'
import { store } from './store.js'

const POLL_MS = 10000
const COMMIT_LENGTH = 10
const CONFIG_MAPS = { group: 'core', version: 'v1', plural: 'configmaps', namespaced: true }
const LEVELS = { pending: 'new', succeeded: 'done', failed: 'bad', 'rolled back': 'warn', interrupted: 'warn' }

// Records hold all of a project's objects, so each version of one is read only once.
let summaries = new Map()

async function summaryOf({ namespace, name }) {
  const { data } = await get(apiPath(['core', 'v1', 'configmaps', namespace, name]))
  const release = JSON.parse(data['release.json'])
  return { ...release, namespace, record: name, time: Date.parse(release.time) }
}

// A killed command cannot record that it was interrupted. The release stays pending if the user may not read the lock.
async function withState(release) {
  if (release.state !== 'pending') return release
  const name = release.record.replace('compose-release.', 'compose-lock.').replace(/\.\d+$/, '')
  const { spec } = await get(apiPath(['coordination.k8s.io', 'v1', 'leases', release.namespace, name])).catch(({ code }) => ({
    spec: code === 404 ? {} : undefined,
  }))
  if (!spec) return release
  const expiry = Date.parse(spec.renewTime) + spec.leaseDurationSeconds * 1000
  if (spec.holderIdentity === release.holder && Date.now() < expiry) return release
  const latest = await summaryOf({ namespace: release.namespace, name: release.record }) // it may just have finished
  return latest.state === 'pending' ? { ...latest, state: 'interrupted' } : latest
}

// All releases, the newest first. A record that was deleted meanwhile, or is damaged, is left out.
async function load() {
  const { items } = await listKind(CONFIG_MAPS, '?labelSelector=compose.steersman.io%2Frelease', METADATA)
  const known = summaries
  summaries = new Map()
  const results = await Promise.allSettled(
    items.map(async ({ metadata }) => {
      const version = `${metadata.uid}/${metadata.resourceVersion}`
      const summary = known.get(version) || (await summaryOf(metadata))
      summaries.set(version, summary)
      return withState(summary)
    }),
  )
  const releases = results.flatMap(({ value }) => value || []).sort((a, b) => b.number - a.number)
  const isCurrent = (release) => ofProject(releases, release.namespace, release.project).find(hasSucceeded) === release
  return releases.map((release) => ({ ...release, isCurrent: isCurrent(release) })).sort((a, b) => b.time - a.time || b.number - a.number)
}

const hasSucceeded = (release) => release.state === 'succeeded'
const ofProject = (releases, namespace, name) => releases.filter((release) => release.namespace === namespace && release.project === name)
const useReleases = () => usePolled(load, [store.namespace], POLL_MS)
const statusOf = (release) => (release.isCurrent ? 'succeeded (current)' : release.state)
const levelOf = (release) => (release.isCurrent ? 'ok' : LEVELS[release.state])
const isRollback = (release) => release.restores !== undefined

function noteOf(release) {
  const notes = [isRollback(release) && `rollback to ${release.restores}`, release.error?.split('\n')[0]]
  return notes.filter(Boolean).join('; ')
}

function commitOf({ commit, dirty }) {
  return `${commit?.slice(0, COMMIT_LENGTH) || ''}${dirty ? ' (dirty)' : ''}`
}

// The column of the list of projects that shows their last release.
export function useReleaseColumn() {
  const releases = useReleases().value || []
  const lastOf = ({ namespace, name }) => ofProject(releases, namespace, name).sort((a, b) => b.number - a.number)[0]
  const textOf = (release) =>
    hasSucceeded(release) && isRollback(release)
      ? `${release.number}: rolled back to ${release.restores}`
      : `${release.number}: ${release.state}`
  return {
    label: 'Last release',
    value: (project) => (lastOf(project) ? textOf(lastOf(project)) : ''),
    cell(project) {
      const release = lastOf(project)
      if (!release) return ''
      const level = hasSucceeded(release) && isRollback(release) ? 'warn' : levelOf(release)
      return marked(level, html`<a href=${href(['composereleases'])} title=${noteOf(release)}>${textOf(release)}</a>`)
    },
  }
}

const COLUMNS = [
  { label: 'Project', value: ({ namespace, project }) => (namespace === project ? project : `${namespace}/${project}`) },
  { label: 'Release', number: true, value: (release) => release.number },
  { label: 'Status', value: statusOf, cell: (release) => marked(levelOf(release), statusOf(release)) },
  { label: 'User', value: (release) => release.user || '' },
  { label: 'Commit', value: commitOf },
  { label: 'Note', value: noteOf },
  ageColumn('Started', (release) => release.time, true),
]

export function ComposeReleases() {
  const { value, message } = useReleases()
  const empty = 'No Compose releases found. `steer compose up` records one.'
  return html`<${List} title="Compose releases" rows=${value} columns=${COLUMNS} message=${message} empty=${empty} />`
}
