// The views, and the menu that leads to them.

import { html } from './vendor/htm-preact.js'
import { presentOnly } from './availability.js'
import { ComposeReleases } from './composereleases.js'
import { Events } from './events.js'
import { Icon } from './icons.js'
import { Backups, Images, Projects, Releases, Trash, Users } from './inventory.js'
import { Kinds, kindTabs } from './kinds.js'
import { Monitoring, MonitoringMenu } from './monitoring.js'
import { NodeList } from './nodes.js'
import { Overview } from './overview.js'
import { PodList } from './pods.js'
import { ProblemHistory } from './problems.js'
import { href } from './route.js'
import { Services } from './services.js'
import { WorkMenu } from './work.js'
import { Workloads } from './workloads.js'

const inGroup = (group, ...plurals) => plurals.map((plural) => `${plural}.${group}`)
const tabbed = (view, label, ...members) => ({ [view]: [label, kindTabs(view, label, members.flat())] })

// heading: { the view's name in addresses: [label, component] }
const SECTIONS = {
  '': { overview: ['Overview', Overview], problems: ['Problem history', ProblemHistory], events: ['Events', Events] },
  Applications: {
    workloads: ['Workloads', Workloads],
    pods: ['Pods', PodList],
    ...tabbed('autoscalers', 'Autoscalers', inGroup('autoscaling', 'horizontalpodautoscalers')),
    releases: ['Helm releases', Releases],
    compose: ['Compose projects', Projects],
    composereleases: ['Compose releases', ComposeReleases],
    images: presentOnly('Images', Images),
  },
  Resources: {
    services: ['Services', Services],
    ...tabbed(
      'routes',
      'Routes',
      inGroup('networking.k8s.io', 'ingresses'),
      inGroup('gateway.networking.k8s.io', 'gateways', 'httproutes', 'grpcroutes', 'tlsroutes', 'tcproutes', 'udproutes'),
      inGroup('networking.k8s.io', 'networkpolicies'),
    ),
    ...tabbed(
      'storage',
      'Storage',
      inGroup('core', 'persistentvolumeclaims', 'persistentvolumes'),
      inGroup('storage.k8s.io', 'storageclasses'),
    ),
    trash: presentOnly('Deleted volumes', Trash),
    ...tabbed(
      'configuration',
      'Configuration',
      inGroup('core', 'configmaps', 'secrets', 'resourcequotas', 'limitranges'),
      inGroup('policy', 'poddisruptionbudgets'),
    ),
  },
  Cluster: {
    nodes: ['Nodes', NodeList],
    ...tabbed('namespaces', 'Namespaces', inGroup('core', 'namespaces')),
    users: presentOnly('Users', Users),
    backups: presentOnly('Backups', Backups),
    kinds: ['All kinds', Kinds],
  },
}

export const VIEWS = Object.assign(Object.create(null), ...Object.values(SECTIONS), {
  monitoring: ['Monitoring', Monitoring],
})

// `isOpen` matters only on a phone, where the menu replaces the view.
export const Menu = ({ current, isOpen, close }) =>
  html`<nav class="menu ${isOpen ? 'shown' : ''}" aria-label="Views" onClick=${close}>
    ${Object.entries(SECTIONS).map(
      ([heading, views]) => html`
        ${heading && html`<p>${heading}</p>`}
        ${Object.entries(views).map(
          ([name, [label]]) => html`<a href=${href([name])} aria-current=${name === current ? 'page' : null}><${Icon} name=${name} />${label}</a>`,
        )}
      `,
    )}
    <${MonitoringMenu} />
    <${WorkMenu} />
  </nav>`
