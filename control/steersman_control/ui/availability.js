// What the page says in place of data that it does not have: for a time outside the history, or without the member.
//
// If the cluster stops answering, the message replaces the data within about 20 seconds.

import { html, useState } from './vendor/htm-preact.js'
import { clockTime, fullTime } from './format.js'
import { store, travel } from './store.js'

const sentence = (text) => text.replace(/^./, (letter) => letter.toUpperCase()).replace(/[^.]$/, '$&.')

export const Unavailable = ({ title, text, children }) =>
  html`<div class="scroll unavailable"><h1>${title}</h1><p role="status">${text}</p>${children}</div>`

const BackToNow = () => html`<button type="button" onClick=${() => travel(null)}>Show the present</button>`

// In place of a view, until the selected time is loaded.
export function NoPast() {
  const { time, message } = store.past
  if (!message) return html`<div class="scroll"><h1>Loading…</h1></div>`
  const text = time > store.present() ? 'This time is in the future.' : sentence(message)
  return html`<${Unavailable} title=${`No data for ${fullTime(time)}`} text=${text}><${BackToNow} /><//>`
}

// The menu's entry for a view of data that has no history.
export const presentOnly = (title, View, isOffered) => [
  title,
  (properties) =>
    store.past
      ? html`<${Unavailable} title=${title} text="The cluster keeps no history of this list."><${BackToNow} /><//>`
      : html`<${View} ...${properties} />`,
  isOffered,
]

// The banner about old data.
export function Outdated({ view }) {
  const lost = !store.past && Object.values(view.of).find((collection) => collection.state === 'lost')
  const message = store.silence?.message || lost?.message
  return message && html`<p class="lost" role="status">${sentence(message)} The data may be out of date. Reconnecting…</p>`
}

// Hides a view while the member is silent. The view keeps its state, and the user can ask to see it.
export function WhileAnswering({ children }) {
  const [accepted, setAccepted] = useState(0)
  const since = store.silence?.since
  const isHidden = Boolean(since) && since !== accepted
  return html`${
      isHidden &&
      html`<${Unavailable} title="No current data" text=${`The cluster last answered at ${clockTime(since)}.`}>
        <button type="button" onClick=${() => setAccepted(since)}>Show the last known data</button>
      <//>`
    }
    <div class="view" hidden=${isHidden}>${children}</div>`
}
