// The overview: health, problems, nodes with their load and pods, and recent activity.

import { html, useMemo, useState } from './vendor/htm-preact.js'
import { Unavailable } from './availability.js'
import { Changes } from './changes.js'
import { events, nodes, workloads } from './cluster.js'
import { bytes, cores, plural } from './format.js'
import { RANK, levelOf } from './health.js'
import { Icon } from './icons.js'
import { Members } from './members.js'
import { Age, Bar, Mark, Name, Note, Section, Squares, Tip, Unknown, refusal, useWidth } from './parts.js'
import { href, hrefOf } from './route.js'
import { store } from './store.js'
import { nodeUsage, total } from './usage.js'
import { Hidden, ProblemRow } from './why.js'
import { WorkloadRows } from './workloads.js'

const MAX_PROBLEMS = 8 // until the list is expanded
const MAX_EVENTS = 7 // in the sidebar
const MAX_WORKLOADS = 10 // the least healthy
const NO_NODE = html`<${Note}>The cluster has no nodes. Run <code>steer token create</code> to get a join command.<//>`
const LEGEND = html`<small class="bar-legend"><i></i>used <i class="asked"></i>requested</small>`

export function Overview({ view, inside, diagnosis }) {
  const all = nodes(view)
  const visibleWorkloads = workloads(view).filter(inside)
  const { value: answer, message } = diagnosis
  if (view.of.pods.state === 'loading' || view.of.nodes.state === 'loading')
    return html`<div class="scroll"><h1>Loading…</h1></div>`
  const { namespaces } = view.of
  if (store.namespace && namespaces.state === 'live' && !namespaces.items.has(`/${store.namespace}`)) {
    const text = `Namespace ${store.namespace} ${store.past ? 'did not exist at the selected time' : 'does not exist'}.`
    return html`<${Unavailable} title="No such namespace" text=${text} />`
  }
  const problems = answer?.problems.filter((problem) => levelOf(problem) !== 'new') || []
  const operations = answer?.problems.filter((problem) => levelOf(problem) === 'new') || []
  const shownWorkloads = visibleWorkloads.toSorted((a, b) => RANK[a.level] - RANK[b.level]).slice(0, MAX_WORKLOADS)
  return html`<div class="scroll overview">
    <${Health} answer=${answer} problems=${problems} message=${view.of.pods.message || message} />
    <${Totals} all=${all} arePodsKnown=${view.of.pods.state !== 'refused'} pods=${view.list('pods').filter((pod) => inside(pod) && !pod.ended)} />
    <div class="columns">
      <div>
        <${Problems} title="Problems" items=${problems} />
        <${Problems} title="In progress" items=${operations} />
        <${Problems} title="Notes" items=${answer?.notes || []} />
        ${
          all.length > 0
            ? html`<${Nodes} view=${view} all=${all} inside=${inside} />`
            : view.of.nodes.state === 'live' && html`<${Section} title="Nodes">${NO_NODE}<//>`
        }
        <${Section} title="Workloads" tools=${visibleWorkloads.length > MAX_WORKLOADS && html`<a class="more" href=${href(['workloads'])}>Show all</a>`}>
          ${
            shownWorkloads.length
              ? html`<div class="table"><${WorkloadRows} items=${shownWorkloads} /></div>`
              : refusal(view, 'pods') ||
                html`<${Note}>No workloads yet. To create one, run: <code>steer create deployment web --image IMAGE</code><//>`
          }
        <//>
      </div>
      <${Latest} view=${view} inside=${inside} />
    </div>
  </div>`
}

// [level, heading]. It is green only after a complete check.
function verdict(answer, problems, message) {
  if (message) return ['warn', 'Health is unknown']
  if (!answer) return ['new', 'Checking…']
  if (problems.length) return [levelOf(problems[0]), plural(problems.length, 'problem')]
  return answer.state === 'unknown' ? ['warn', 'Health is unknown'] : [answer.problems.length ? 'new' : 'ok', 'No problems']
}

function Health({ answer, problems, message }) {
  const [level, heading] = verdict(answer, problems, message)
  const namespace = answer?.object?.namespace
  const coverage = answer?.details?.[0]?.text
  return html`<div class="health ${level}">
    <${Icon} name=${level} />
    <div>
      <h1 aria-live="polite">${heading}${namespace && ` in ${namespace}`}</h1>
      <p class="faint">${message || coverage || (answer?.state === 'unknown' && answer.answer)}</p>
      ${answer && html`<${Hidden} answer=${answer} />`}
    </div>
  </div>`
}

function Totals({ all, pods, arePodsKnown }) {
  const tile = (view, label, part, whole, format, level) => html`<li><a class="card" href=${href([view])}>
    <span><span class="faint">${label}</span><strong>${part === undefined ? '–' : format(part)} <small>${whole > 0 && `of ${format(whole)}${format === cores ? ' cores' : ''}`}</small></strong></span>
    ${
      whole > 0 &&
      html`<svg class="ring ${level}" viewBox="-18 -18 36 36" aria-hidden="true">
        <circle r="16" /><circle r="16" pathLength="1" stroke-dasharray=${`${(part || 0) / whole} 2`} />
      </svg>`
    }
  </a></li>`
  const ready = (view, label, items, isReady) =>
    tile(view, label, items.filter(isReady).length, items.length, String, items.every(isReady) ? 'ok' : 'warn')
  const measured = all.map((node) => [nodeUsage(node), node.room]).filter(([used]) => used)
  const load = (label, resource, format) => {
    const [onNodes, capacity] = [0, 1].map((column) => measured.reduce((sum, pair) => sum + pair[column][resource], 0))
    const used = store.namespace || !measured.length ? total(pods)?.[resource] : onNodes
    return tile('pods', label, used, capacity, format, used > 0.9 * capacity ? 'warn' : '')
  }
  return html`<ul class="totals">
    ${all.length > 0 && ready('nodes', 'Nodes ready', all, (node) => node.ready)}
    ${arePodsKnown ? ready('pods', 'Pods ready', pods, (pod) => pod.ready) : tile('pods', 'Pods ready')}
    ${load('CPU used', 'cpu', cores)} ${load('Memory used', 'memory', bytes)}
  </ul>`
}

function Problems({ title, items }) {
  const [showsAll, setShowsAll] = useState(false)
  if (!items.length) return null
  const toggle = html`<button type="button" class="more" onClick=${() => setShowsAll(!showsAll)}>${showsAll ? 'Show fewer' : 'Show all'}</button>`
  return html`<${Section} title=${title} tools=${items.length > MAX_PROBLEMS && toggle}>
    ${(showsAll ? items : items.slice(0, MAX_PROBLEMS)).map(
      (answer) => html`<${ProblemRow} key=${answer.object?.name ? hrefOf(answer.object) : answer.problem} answer=${answer} />`,
    )}
  <//>`
}

function Nodes({ view, all, inside }) {
  const [ref, width] = useWidth()
  const [pointed, setPointed] = useState(null)
  const lit = pointed?.pod.workload
  const point = useMemo(() => (pod, event) => setPointed(pod ? { pod, x: event.clientX, y: event.clientY } : null), [])
  const waiting = view.list('pods').filter((pod) => inside(pod) && !pod.node && !pod.ended)
  return html`<${Section} title="Nodes" tools=${LEGEND}>
    <div class="nodes">
      <div class="node head" aria-hidden="true"><span></span><span>CPU</span><span>Memory</span><span ref=${ref}>Pods</span></div>
      ${all.map(
        (node) => html`<${Node}
          key=${node.name} node=${node} inside=${inside} width=${width}
          lit=${node.pods.some((pod) => pod.workload === lit) ? lit : ''}
          onPoint=${point} used=${nodeUsage(node)}
        />`,
      )}
      ${
        waiting.length > 0 &&
        html`<article class="node">
        <header><span class="name">Unscheduled</span></header><span></span><span></span>
        <${Squares} pods=${waiting} width=${width} lit=${lit} onPoint=${point} />
      </article>`
      }
    </div>
    ${pointed && html`<${Tip} ...${pointed} />`}
  <//>`
}

const Node = ({ node, inside, width, lit, onPoint, used }) =>
  useMemo(() => {
    const pods = node.pods.filter(inside)
    const { room, asked } = node
    const gauge = (name, resource, format) => {
      const free = format(Math.max(0, room[resource] - asked[resource]))
      const label = `${name}: ${free} of ${format(room[resource])} free, ${format(asked[resource])} requested${
        used ? `, ${format(used[resource])} used` : ''
      }`
      return html`<div class="gauge" role="img" aria-label=${label} title=${label}>
        <${Bar} used=${used?.[resource]} asked=${asked[resource]} room=${room[resource]} />
        <strong>${used && room[resource] ? `${Math.round((100 * used[resource]) / room[resource])}%` : html`<${Unknown} />`}</strong>
      </div>`
    }
    return html`<article class="node">
      <header>
        <${Mark} level=${node.level} />
        <span>
          <a class="name" href=${hrefOf(node)}>${node.name}</a> ${node.word !== 'Ready' && html`<span class=${`word ${node.level}`}>${node.word}</span>`}
        </span>
      </header>
      ${gauge('CPU', 'cpu', cores)} ${gauge('Memory', 'memory', bytes)}
      <${Squares} pods=${pods} width=${width} lit=${lit} onPoint=${onPoint} />
    </article>`
  }, [node, store.namespace, width, lit, used?.cpu, used?.memory])

function Latest({ view, inside }) {
  const seen = new Set() // show only the latest event of each object
  const latest = events(view)
    .filter(inside)
    .filter(({ about }) => !seen.has(about.uid) && seen.add(about.uid))
    .slice(0, MAX_EVENTS)
  return html`<aside>
    <${Members} />
    <${Changes} key=${view.revision} />
    <${Section} title="Recent events">
      ${refusal(view, 'events')}
      <ol class="latest">
        ${!latest.length && view.of.events.state !== 'refused' && html`<${Note}>No recent events.<//>`}
        ${latest.map(
          (event) => html`<li key=${event.uid}>
            <${Age} since=${event.time} />
            <div>
              <span class=${event.level === 'warn' ? 'warn' : ''}>${event.reason}</span> <${Name} object=${event.about} plain />
              <p title=${event.message}>${event.message}</p>
            </div>
          </li>`,
        )}
      </ol>
      ${latest.length > 0 && html`<a class="more" href=${href(['events'])}>All events</a>`}
    <//>
  </aside>`
}
