// The views, and the menu that leads to them.

import { html } from './vendor/htm-preact.js'
import { about } from './api.js'
import { presentOnly } from './availability.js'
import { ComposeReleases } from './composereleases.js'
import { Events } from './events.js'
import { Icon } from './icons.js'
import { Backups, Images, Projects, Releases, Trash, Users } from './inventory.js'
import { Kinds, kindTabs, offeredKinds } from './kinds.js'
import { Monitoring, MonitoringMenu } from './monitoring.js'
import { NodeList } from './nodes.js'
import { Overview } from './overview.js'
import { may, offersList } from './permissions.js'
import { PodList } from './pods.js'
import { ProblemHistory } from './problems.js'
import { href } from './route.js'
import { Services } from './services.js'
import { WorkMenu } from './work.js'
import { Workloads } from './workloads.js'

const inGroup = (group, ...plurals) => plurals.map((plural) => `${plural}.${group}`)
const tabbed = (view, label, ...members) => ({
  [view]: [label, kindTabs(view, label, members.flat()), () => offeredKinds(members.flat()).length > 0],
})
const listing = (resource, namespaced) => () => offersList(resource, namespaced)
const hasBackups = () => about.hasRepository || may('get', 'backupschedules.cluster') !== false

// heading: { the view's name in addresses: [label, component, whether the menu offers it] }
const SECTIONS = {
  '': { overview: ['Overview', Overview], problems: ['Problem history', ProblemHistory], events: ['Events', Events, listing('events')] },
  Applications: {
    workloads: ['Workloads', Workloads],
    pods: ['Pods', PodList, listing('pods')],
    ...tabbed('autoscalers', 'Autoscalers', inGroup('autoscaling', 'horizontalpodautoscalers')),
    releases: ['Helm releases', Releases, listing('secrets')],
    compose: ['Compose projects', Projects, listing('deployments.apps')],
    composereleases: presentOnly('Compose releases', ComposeReleases, listing('configmaps')),
    images: presentOnly('Images', Images),
  },
  Resources: {
    services: ['Services', Services, listing('services')],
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
    trash: presentOnly('Deleted volumes', Trash, listing('persistentvolumeclaims')),
    ...tabbed(
      'configuration',
      'Configuration',
      inGroup('core', 'configmaps', 'secrets', 'resourcequotas', 'limitranges'),
      inGroup('policy', 'poddisruptionbudgets'),
    ),
  },
  Cluster: {
    nodes: ['Nodes', NodeList, listing('nodes', false)],
    ...tabbed('namespaces', 'Namespaces', inGroup('core', 'namespaces')),
    users: presentOnly('Users', Users, listing('users.cluster', false)),
    backups: presentOnly('Backups', Backups, hasBackups),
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
          ([name, [label, , isOffered = () => true]]) =>
            isOffered() && html`<a href=${href([name])} aria-current=${name === current ? 'page' : null}><${Icon} name=${name} />${label}</a>`,
        )}
        ${!heading && html`<${WorkMenu} />`}
      `,
    )}
    <${MonitoringMenu} />
  </nav>`
