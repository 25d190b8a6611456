// The keys of a ConfigMap or Secret. A Secret's value enters the document only when the user asks for it.

import { html, useState } from '../vendor/htm-preact.js'
import { bytes, decodeBase64 } from '../format.js'
import { Note, Section } from '../parts.js'

export function Data({ object, isSecret }) {
  const encode = (value) => new TextEncoder().encode(value)
  const entries = [
    ...Object.entries(object.data || {}).map(([name, value]) => [name, isSecret ? decodeBase64(value) : encode(value)]),
    ...Object.entries(object.binaryData || {}).map(([name, value]) => [name, decodeBase64(value)]),
  ]
  return html`<${Section} title="Keys" note=${String(entries.length)}>
    <ul class="keys">
      ${entries.map(([name, value]) => html`<${Key} key=${name} name=${name} value=${value} isSecret=${isSecret} />`)}
    </ul>
    ${!entries.length && html`<${Note}>This ${object.kind} has no keys.<//>`}
  <//>`
}

function textOf(value) {
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(value)
  } catch {
    return null
  }
}

function Key({ name, value, isSecret }) {
  const [shown, setShown] = useState(!isSecret)
  const text = shown ? textOf(value) : ''
  const verb = shown ? 'Hide' : 'Show'
  return html`<li>
    <p>
      <strong>${name}</strong> <span class="faint">${bytes(value.length)}</span>
      ${isSecret && html` <button type="button" class="more" aria-label=${`${verb} ${name}`} onClick=${() => setShown(!shown)}>${verb}</button>`}
    </p>
    ${text === null ? html`<p class="faint">Binary data. The YAML tab has it in Base64.</p>` : text && html`<pre class="wraps" tabindex="0">${text}</pre>`}
  </li>`
}
