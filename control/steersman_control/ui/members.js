// The control plane's members and their leader, for users who may run `steer cluster members`.

import { html } from './vendor/htm-preact.js'
import { call } from './api.js'
import { Mark, Note, Section, useCurrent } from './parts.js'

const POLL_MS = 10000
const ROLES = { LEADER: 'Leader', FOLLOWER: 'Follower', CANDIDATE: 'Candidate', LEARNER: 'Learner' }

// Resolves to null if the user may not list the members, or if the member runs a release without this call.
const load = () => call('members').catch((error) => (error.code === 403 || error.code === 404 ? null : Promise.reject(error)))

function Member({ name, role, reachable, problem }) {
  const level = !reachable ? 'bad' : problem ? 'warn' : 'ok'
  const style = !reachable ? 'bad' : role === ROLES.LEADER ? 'pill' : 'faint'
  return html`<li>
    <${Mark} level=${level} /><span class="name">${name}</span>
    <span class=${style}>${reachable ? role : 'Unreachable'}</span>
    ${problem && html`<p class="warn">${problem}</p>`}
  </li>`
}

const etcdRole = ({ leader, learner }) => (leader ? ROLES.LEADER : learner ? ROLES.LEARNER : ROLES.FOLLOWER)

// With an external etcd, its members are the voters.
function Roster({ members = [], etcd = [], well = 0, voters = 0, majority = 0 }) {
  return html`<ul class="members">
      ${members.map((member) => html`<${Member} key=${member.name} ...${member} role=${ROLES[member.role]} />`)}
      ${etcd.map((member) => html`<${Member} key=${member.id} ...${member} name=${`etcd ${member.name || member.id}`} role=${etcdRole(member)} />`)}
    </ul>
    <p class=${well < voters ? 'warn' : 'faint'}>${well} of ${voters} ${etcd.length ? 'etcd voters' : 'voters'} are healthy. The quorum is ${majority}.</p>`
}

export function Members() {
  const { value, message, last } = useCurrent(load, [], POLL_MS)
  if (last === null || !(value || message)) return null
  return html`<${Section} title="Control plane">
    ${value ? html`<${Roster} ...${value} />` : html`<${Note}>${`The state of the members is unknown: ${message}`}<//>`}
  <//>`
}
