// An object's YAML, to read or edit, and the page that applies new YAML.
//
// An edit writes only the fields that the user changed. If someone else has changed one of them meanwhile, the dialog
// asks whose version to use. A deleted object can be created again from the text.

import { html, useRef, useState } from '../vendor/htm-preact.js'
import { CopyButton, Note } from '../parts.js'
import { mayApply, mayOn } from '../permissions.js'
import { changed, scope } from '../store.js'
import { drafts } from '../work.js'
import { lines, text as yamlText } from '../yaml.js'
import { PODS_CAVEAT, target, titleOf } from './buttons.js'
import { canAct, openAction } from './dialog.js'

export const LAST_APPLIED = 'kubectl.kubernetes.io/last-applied-configuration'
const HIDDEN = '(hidden)'

// A draft belongs to an address, so it outlives its object. The API version is no part of an object's identity.
const draftKey = (parts) => parts.filter((_, index) => index !== 2).join('/')

export const hasDraft = (parts) => drafts.has(draftKey(['object', ...parts]))

function useDraft(parts, title) {
  const key = draftKey(parts)
  const [draft, setDraft] = useState(drafts.get(key))
  const update = (next) => {
    if (next && next.text !== next.original) drafts.set(key, { ...next, parts, title })
    else drafts.delete(key)
    setDraft(next)
    changed()
  }
  return [draft, update]
}

function TextArea({ draft, setDraft, placeholder }) {
  const gutter = useRef()
  const numbers = draft.text.split('\n').map((_, index) => index + 1)
  return html`<div class="editor">
    <div ref=${gutter} aria-hidden="true">${numbers.join('\n')}</div>
    <textarea
      aria-label="YAML" spellcheck=${false} autocapitalize="off" wrap="off" placeholder=${placeholder}
      value=${draft.text} onInput=${(event) => setDraft({ ...draft, text: event.target.value })}
      onScroll=${(event) => (gutter.current.scrollTop = event.target.scrollTop)}
    ></textarea>
  </div>`
}

// Offers to overwrite the edited fields that someone else has changed too. The forecast then shows both values.
function Conflicts({ request: { overwrite = [] }, update, forecast }) {
  const fields = forecast?.conflicts?.length ? forecast.conflicts : overwrite
  const isChecked = fields.every((field) => overwrite.includes(field))
  return (
    fields.length > 0 &&
    html`<label>
      <input type="checkbox" checked=${isChecked} onChange=${() => update({ overwrite: isChecked ? [] : fields })} /> Use my version of ${fields.join(', ')}
    </label>`
  )
}

// object: undefined if it has been deleted.
function Editor({ object, draft, setDraft }) {
  const { original, text } = draft
  const save = () => ({
    title: titleOf('Edit', object),
    verb: 'Save',
    request: { action: 'edit', ...target(object), original, text },
    Form: Conflicts,
    caveat: object.spec?.template && PODS_CAVEAT,
  })
  const create = { title: 'Create the object again', verb: 'Apply', request: { action: 'apply', namespace: scope(), text } }
  const review = () => openAction({ ...(object ? save() : create), onDone: () => setDraft(null) })
  return html`<div class="fill">
    <div class="choices">
      <button type="button" class="primary" disabled=${Boolean(object) && text === original} onClick=${review}>Review changes</button>
      <button type="button" onClick=${() => setDraft(null)}>Cancel edit</button>
      <span class="faint">${object ? 'Only the fields that you change are written.' : 'Your text creates the object again.'}</span>
    </div>
    <${TextArea} draft=${draft} setDraft=${setDraft} />
  </div>`
}

// The fields in their usual order, without managedFields.
function ordered({ apiVersion, kind, metadata, ...rest }) {
  const { managedFields: _, name, namespace, labels, annotations, ...more } = metadata
  const first = Object.entries({ name, namespace, labels, annotations }).filter(([, value]) => value)
  return { apiVersion, kind, metadata: { ...Object.fromEntries(first), ...more }, ...rest }
}

// Without the fields that the cluster writes. An edit leaves out what it does not mention.
function editable(object) {
  const shown = structuredClone(ordered(object))
  delete shown.status
  for (const field of ['uid', 'resourceVersion', 'generation', 'creationTimestamp']) delete shown.metadata[field]
  return shown
}

function masked(secret) {
  const shown = structuredClone(secret)
  for (const key of Object.keys(shown.data || {})) shown.data[key] = HIDDEN
  if (shown.metadata.annotations?.[LAST_APPLIED]) shown.metadata.annotations[LAST_APPLIED] = HIDDEN
  return shown
}

// object: undefined if it was deleted before the page was opened.
export function Yaml({ parts, object, isSecret, gone }) {
  const [revealed, setRevealed] = useState(false)
  const [draft, setDraft] = useDraft(['object', ...parts], `Edit of ${parts[4]}`)
  if (draft && canAct()) return html`<${Editor} object=${gone ? undefined : object} draft=${draft} setDraft=${setDraft} />`
  if (!object) return null
  const isMasked = isSecret && !revealed
  const shown = ordered(isMasked ? masked(object) : object)
  const edit = () => {
    const original = yamlText(editable(object))
    setDraft({ original, text: original })
  }
  return html`<div class="fill">
    <div class="choices">
      ${canAct() && !gone && mayOn('patch', object) && html`<button type="button" onClick=${edit}>${isMasked ? 'Show values and edit' : 'Edit'}</button>`}
      <${CopyButton} text=${yamlText(shown)} />
      ${isSecret && html`<label><input type="checkbox" checked=${revealed} onChange=${() => setRevealed(!revealed)} /> Show values</label>`}
    </div>
    <pre class="yaml" tabindex="0">
      ${lines(shown).map(([before, name, after]) => html`${before}${name !== null && html`<b>${name}</b>`}${after}${'\n'}`)}
    </pre>
  </div>`
}

export function ApplyPage() {
  const [saved, setDraft] = useDraft(['apply'], 'YAML to apply')
  const draft = saved || { original: '', text: '' }
  if (!canAct() || !mayApply()) return html`<div class="fill"><${Note}>The dashboard is read-only here.<//></div>`
  const review = () =>
    openAction({
      title: 'Apply YAML',
      verb: 'Apply',
      request: { action: 'apply', namespace: scope(), text: draft.text },
      onDone: () => setDraft({ original: draft.text, text: draft.text }),
    })
  const load = async ({ target: input }) => input.files[0] && setDraft({ ...draft, text: await input.files[0].text() })
  return html`<div class="fill">
    <div class="title"><h1>Apply YAML</h1><span class="faint">Objects without a namespace go to ${scope()}.</span></div>
    <div class="choices">
      <button type="button" class="primary" disabled=${!draft.text.trim()} onClick=${review}>Review changes</button>
      <input type="file" aria-label="Load a file" accept=".yaml,.yml,.json" onChange=${load} />
    </div>
    <${TextArea} draft=${draft} setDraft=${setDraft} placeholder="Paste YAML or JSON. Separate several objects with ---" />
  </div>`
}
