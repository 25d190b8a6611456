// The user's unfinished work, which outlives the page that shows it. It is never stored on disk.

import { html } from './vendor/htm-preact.js'
import { Icon } from './icons.js'
import { href } from './route.js'

// Both have entries with a `title`, and the `parts` of their page's address.
export const drafts = new Map() // by address: { original, text }
export const terminals = new Map() // by pod and container: see actions/shells.js

const busyTerminals = () => [...terminals.values()].filter((terminal) => terminal.isUsed && !terminal.status.ended)

addEventListener('beforeunload', (event) => {
  if (drafts.size || busyTerminals().length || document.querySelector('dialog [data-unsaved]')) event.preventDefault()
})

// The menu's section that leads back to the work.
export function WorkMenu() {
  const entry = (tab) => ({ title, parts }) => html`<a href=${href(parts, { tab })}><${Icon} name=${tab} /><span>${title}</span></a>`
  const entries = [...[...drafts.values()].map(entry('yaml')), ...busyTerminals().map(entry('terminal'))]
  return entries.length > 0 && html`<p>Unfinished</p>${entries}`
}

// The drafts of a session that has ended, to copy.
export const Drafts = () =>
  [...drafts.values()].map(({ title, text }) => html`<label class="field">${title}<textarea readonly rows="12" value=${text}></textarea></label>`)
