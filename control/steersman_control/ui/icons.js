// Line icons on a grid of 16 px. They only decorate a text, so screen readers skip them.

import { html } from './vendor/htm-preact.js'

const PATHS = {
  overview: 'M2 2h5v6H2zM9 2h5v3H9zM9 7.5h5V14H9zM2 10.5h5V14H2z',
  problems: 'M8 1.5a6.5 6.5 0 100 13 6.5 6.5 0 000-13zM8 4.5V8l2.5 1.5',
  events: 'M1 8h3l2-5 4 10 2-5h3',
  workloads: 'M8 2l6 3-6 3-6-3zM2 8l6 3 6-3M2 11l6 3 6-3',
  pods: 'M8 1.5l6 3v7l-6 3-6-3v-7zM2 4.5l6 3 6-3M8 7.5v7',
  autoscalers: 'M9.5 2H14v4.5M14 2L9 7M6.5 14H2V9.5M2 14l5-5',
  releases: 'M2 2h6l6 6-6 6-6-6zM5 5h.5',
  compose: 'M5.5 2h5v5h-5zM2 9h5v5H2zM9 9h5v5H9z',
  images: 'M2 4h12v8H2zM5 6.5v3M8 6.5v3M11 6.5v3',
  services: 'M6 2h4v3H6zM2 11h4v3H2zM10 11h4v3h-4zM8 5v3M4 11V8h8v3',
  routes: 'M2 8h4l4-4h4M6 8l4 4h4M12 2l2 2-2 2M12 10l2 2-2 2',
  storage: 'M3 4a5 2 0 0 0 10 0A5 2 0 0 0 3 4v8a5 2 0 0 0 10 0V4M3 8a5 2 0 0 0 10 0',
  trash: 'M2 4h12M6 4V2h4v2M3.5 4l1 10h7l1-10',
  configuration: 'M2 4h12M2 8h12M2 12h12M5 2.5v3M11 6.5v3M7 10.5v3',
  nodes: 'M2 2h12v5H2zM2 9h12v5H2zM4.5 4.5H5M4.5 11.5H5',
  composereleases: 'M3 4h1M6 4h7M3 8h1M6 8h7M3 12h1M6 12h7',
  yaml: 'M3 13l1-3 7-7 2 2-7 7z',
  terminal: 'M3 4l4 4-4 4M9 12h4',
  namespaces: 'M2 3h4l2 2h6v8H2z',
  users: 'M5 5a3 3 0 0 0 6 0 3 3 0 0 0-6 0M2.5 14c1-5 10-5 11 0',
  backups: 'M2 3h12v3H2zM3 6v7h10V6M6.5 9h3',
  kinds: 'M6 4h8M6 8h8M6 12h8M2 4h1M2 8h1M2 12h1',
  grafana: 'M2 2v12h12M5 10l3-4 2 2 4-4',
  alerts: 'M2.5 12h11L12 10V6a4 4 0 0 0-8 0v4zM7 14h2',
  menu: 'M2 4h12M2 8h12M2 12h12',
  chevron: 'M6 4l4 4-4 4',
  ok: 'M3.5 8.5l3 3 6-7',
  bad: 'M8 3v6M8 12.5v.1',
  warn: 'M8 3v6M8 12.5v.1',
  new: 'M3.5 8h.1M8 8h.1M12.5 8h.1',
}

export const Icon = ({ name }) => html`<svg class="icon" viewBox="0 0 16 16" aria-hidden="true"><path d=${PATHS[name]} /></svg>`
