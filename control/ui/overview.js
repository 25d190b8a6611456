// The overview: problems, nodes with their pods and free capacity, and recent activity.

import { html, useMemo, useState } from './vendor/htm-preact.js'
import { Changes } from './changes.js'
import { events, nodes, problems, workloads } from './cluster.js'
import { bytes, cores, plural } from './format.js'
import { Age, Bar, Mark, Name, Note, Section, Squares, Tip, refusal, useWidth } from './parts.js'
import { href, hrefOf } from './route.js'
import { store } from './store.js'
import { usage } from './usage.js'
import { Causes, useCauses } from './why.js'
import { WorkloadRows } from './workloads.js'

const MAX_PROBLEMS = 8 // until the list is expanded
const MAX_EVENTS = 12 // in the sidebar
const MAX_WORKLOADS = 15 // with more workloads, the overview omits their table
const NO_NODE = html`<${Note}>The cluster has no nodes. Run <code>steer token create</code> to get a join command.<//>`
const LEGEND = html`<i class="used"></i>used <i class="asked"></i>requested`

export function Overview({ view, inside }) {
  const pods = view.list('pods').filter(inside)
  const running = pods.filter((pod) => !pod.ended).length
  const unhealthy = problems(view).filter(({ about }) => about.kind === 'Node' || inside(about))
  const all = nodes(view)
  const visibleWorkloads = workloads(view).filter(inside)
  const isLoaded = view.of.pods.state !== 'loading' && view.of.nodes.state !== 'loading'
  const summary = [view.of.nodes.state !== 'refused' && plural(all.length, 'node'), plural(running, 'pod')]
    .filter(Boolean)
    .join(', ')
  const causes = useCauses(unhealthy.map(({ about, what }) => about.uid + what).join())
  const hasCauses = causes?.findings?.length > 0 && (causes.state === 'wrong' || unhealthy.length > 0)
  if (!isLoaded) return html`<div class="scroll"><h1>Loading…</h1></div>`
  return html`<div class="scroll overview">
    <h1>
      ${summary}
      ${
        unhealthy.length
          ? html` <small class="ill">${plural(unhealthy.length, 'object')} ${unhealthy.length === 1 ? 'needs' : 'need'} attention</small>`
          : running > 0 && !hasCauses && html` <small class="well">all healthy</small>`
      }
    </h1>
    <div class="columns">
      <div>
        ${hasCauses && html`<${Causes} causes=${causes} />`}
        ${unhealthy.length > 0 && html`<${Problems} items=${unhealthy} />`}
        ${
          all.length > 0
            ? html`<${Nodes} view=${view} all=${all} inside=${inside} />`
            : html`<${Section} title="Nodes">${refusal(view, 'nodes') || NO_NODE}<//>`
        }
        ${
          all.length > 0 &&
          !visibleWorkloads.length &&
          html`<${Section} title="Workloads">
          <${Note}>No workloads yet. To create one, run: <code>steer create deployment web --image IMAGE</code><//>
        <//>`
        }
        ${
          visibleWorkloads.length > 0 &&
          visibleWorkloads.length <= MAX_WORKLOADS &&
          html`<${Section} title="Workloads"><div class="table"><${WorkloadRows} items=${visibleWorkloads} whole /></div><//>`
        }
      </div>
      <${Latest} view=${view} inside=${inside} />
    </div>
  </div>`
}

function Problems({ items }) {
  const [more, setMore] = useState(false)
  const visible = more ? items.slice(0, 200) : items.slice(0, MAX_PROBLEMS)
  return html`<${Section} title="Needs attention">
    <ul class="problems">
      ${visible.map(
        ({ about, level, what, message, since }) => html`<li key=${`${about.kind}/${about.namespace}/${about.name}`}>
          <${Mark} level=${level} />
          <span class="who"><span class="faint">${about.kind}</span> <${Name} object=${about} /></span>
          <span class="what" title=${message}><strong>${what}</strong> ${message}</span>
          <${Age} since=${since} />
        </li>`,
      )}
    </ul>
    ${
      items.length > MAX_PROBLEMS &&
      html`<button type="button" class="more" onClick=${() => setMore(!more)}>
      ${more ? 'Show fewer' : `${items.length - MAX_PROBLEMS} more`}
    </button>`
    }
  <//>`
}

function Nodes({ view, all, inside }) {
  const [ref, width] = useWidth()
  const [pointed, setPointed] = useState(null)
  const lit = pointed?.pod.workload
  const point = useMemo(() => (pod, event) => setPointed(pod ? { pod, x: event.clientX, y: event.clientY } : null), [])
  const waiting = view.list('pods').filter((pod) => !pod.node && !pod.ended)
  return html`<${Section} title="Nodes" note=${LEGEND}>
    <div class="nodes">
      <div class="node head" aria-hidden="true"><span></span><span>CPU</span><span>Memory</span><span ref=${ref}>Pods</span></div>
      ${all.map(
        (node) => html`<${Node}
          key=${node.name} node=${node} inside=${inside} width=${width}
          lit=${node.pods.some((pod) => pod.workload === lit) ? lit : ''}
          onPoint=${point} used=${usage(`Node//${node.name}`)}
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
        <span><strong>${free}</strong> free</span>
      </div>`
    }
    return html`<article class="node">
      <header>
        <${Mark} level=${node.level} /> <a class="name" href=${hrefOf(node)}>${node.name}</a> ${
          node.word !== 'Ready' && html`<span class=${`word ${node.level}`}>${node.word}</span>`
        }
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
    <${Changes} />
    <${Section} title="Recent events">
      ${refusal(view, 'events')}
      <ol class="latest">
        ${!latest.length && view.of.events.state !== 'refused' && html`<${Note}>No events in the last hour.<//>`}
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
