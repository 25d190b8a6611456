// The dialog of an action: its parameters, the forecast, the confirmation, and then the offer to undo it.

import { html, useEffect, useRef, useState } from '../vendor/htm-preact.js'
import { about, local } from '../api.js'
import { Mark, useLoaded, withCode } from '../parts.js'
import { acted, store } from '../store.js'

const TYPING_MS = 400 // a forecast starts a process on a member, so it waits until the parameters are settled
const EFFECT_LEVELS = { refused: 'bad', 'at risk': 'bad', removed: 'warn', pending: 'warn', 'not ready': 'warn' }
const UNDO_VERBS = { change: 'revert', create: 'recreate', delete: 'delete', none: 'keep' }
const CHANGED = 'Nothing was done, because the cluster has changed. Check this again before you confirm.'
export const LOST = 'The connection to `steer ui` was lost. Check whether the change was made.'
export const VOLUME_CAVEAT = 'Undo brings back the data of a deleted claim only while that data is in the trash.'

export const canAct = () => Boolean(about.canAct) && !store.past

let show = () => {}

// Show `props.View` in the dialog.
export const openDialog = (props) => show(props)

// action: { title, verb, request, Form?, check?, caveat?, dangerous?, irreversible?, onDone?, outcome? }. `request` is what `steer ui` performs (see
// dashboardactions.py), `Form` edits it, `check` finds a mistake in it, and `caveat` says what an undo cannot bring back.
// `outcome` is shown after the action has succeeded. A confirmation carries the `basis` of the forecast that is shown.
export const openAction = (action) => show({ View: ActionSteps, action })

export const openUndo = (revision) => show({ View: UndoSteps, revision })

// Shows the open dialog. It is outside the views, so it stays when its object disappears.
export function Dialogs() {
  const [open, setOpen] = useState(null)
  const element = useRef()
  const hasOpened = useRef(false)
  show = setOpen
  useEffect(() => {
    if (open && !element.current.open) element.current.showModal()
  }, [open])
  // The focused button can disappear: with the next step, or with its row once the dialog has closed.
  useEffect(() => {
    if (hasOpened.current && document.activeElement === document.body)
      document.querySelector(open ? 'dialog' : 'main')?.focus({ preventScroll: true })
    hasOpened.current ||= Boolean(open)
  })
  const close = () => element.current.close()
  // A change that is under way must show its result, and a file that exists only here must be saved.
  const isBusy = () => element.current.querySelector('[aria-busy=true], [data-unsaved]')
  const onCancel = (event) => isBusy() && event.preventDefault()
  const onClose = () => (isBusy() ? element.current.showModal() : setOpen(null)) // a second Escape cannot be cancelled
  return html`<dialog
    ref=${element} tabindex="-1" aria-labelledby="dialog-title" onclose=${onClose} oncancel=${onCancel}
    onKeyDown=${(event) => event.stopPropagation()}
  >
    ${open && html`<${open.View} key=${open.revision} ...${open} close=${close} />`}
  </dialog>`
}

export const Problem = ({ text }) => text && html`<p class="bad problem" role="alert">${withCode(text)}</p>`
const Warnings = ({ texts }) => texts?.map((text) => html`<p class="warn problem">Warning: ${text}</p>`)

function ActionSteps({ action, close }) {
  const { title, verb, Form, check, caveat, dangerous, onDone } = action
  const [request, setRequest] = useState(action.request)
  const [result, setResult] = useState(null)
  const [busy, setBusy] = useState(false)
  const mistake = check?.(request)
  const [renewed, setRenewed] = useState(null) // { request, value }: the forecast with which a confirmation was refused
  const loaded = useLoaded(
    async () => (mistake ? { error: mistake } : local('forecast', request)),
    [request],
    request === action.request ? 0 : TYPING_MS,
  )
  const forecast = renewed?.request === request ? renewed : loaded
  const isAllowed = !busy && (forecast.value ? !forecast.value.error : Boolean(forecast.message))
  const perform = async (event) => {
    event.preventDefault()
    if (!isAllowed) return
    setBusy(true)
    const outcome = await local('perform', { ...request, basis: forecast.value?.basis }).catch((error) => ({
      error: error.code ? error.message : LOST,
    }))
    setBusy(false)
    if (outcome.changed) return setRenewed({ request, value: outcome.changed })
    setResult(outcome)
    acted()
    if (!outcome.error) onDone?.()
  }
  const heading = html`<h1 id="dialog-title">${title}</h1>`
  const undoLimit = caveat && html`<p class="caveat">${caveat}</p>`
  if (result)
    return html`${heading}
      <div class="body">
        <${Problem} text=${result.error} />
        ${
          result.revision > 0
            ? html`<p role="status">
              <${Mark} level=${result.error ? 'warn' : 'ok'} />${result.error ? 'Part of the change was made' : 'Done'}. It is change ${result.revision} in the history.
            </p>`
            : !result.error && html`<p role="status">Done. There is no change to undo.</p>`
        }
        ${!result.error && action.outcome}
        <${Warnings} texts=${result.warnings} />${result.revision > 0 && undoLimit}
      </div>
      <footer key="result">
        ${result.revision > 0 && !action.irreversible && html`<button type="button" onClick=${() => openUndo(result.revision)}>Undo</button>`}
        <button type="button" class="primary" onClick=${close}>Close</button>
      </footer>`
  const update = (fields) => setRequest({ ...request, ...fields })
  return html`${heading}
    <form class="body" id="action" aria-busy=${busy} onSubmit=${perform}>
      <${Problem} text=${forecast === renewed && CHANGED} />
      ${
        Form &&
        html`<fieldset disabled=${busy}><${Form} request=${request} update=${update} forecast=${forecast.value} /></fieldset>`
      }
      <section aria-label="Forecast" tabindex="0">
        <h2>Forecast <small>from a simulation on a copy of the cluster</small></h2>
        ${
          forecast.value
            ? html`<${Forecast} ...${forecast.value} />`
            : forecast.message
              ? html`<p class="warn problem" role="alert">No forecast is available: ${forecast.message}</p>`
              : html`<p class="faint" role="status">Simulating…</p>`
        }
      </section>
      ${undoLimit}
    </form>
    <footer>
      <button type="button" disabled=${busy} onClick=${close}>Cancel</button>
      <button form="action" class=${dangerous ? 'danger' : 'primary'} disabled=${!isAllowed}>
        ${busy ? 'Working…' : forecast.message ? `${verb} without a forecast` : verb}
      </button>
    </footer>`
}

// effects: [what, objects, details], as `steer whatif` prints them. fields: the full changes of each "changed" effect.
function Forecast({ error, warnings, effects, fields, hidden, assumptions }) {
  if (error) return html`<${Problem} text=${error} />`
  const changed = effects.filter(([what]) => what === 'changed')
  const worstFirst = effects.toSorted(([a], [b]) => (EFFECT_LEVELS[b] === 'bad') - (EFFECT_LEVELS[a] === 'bad'))
  return html`<${Warnings} texts=${warnings} />
    <ul class="effects">
      ${worstFirst.map((effect) => {
        const [what, objects, details] = effect
        const changes = fields[changed.indexOf(effect)]
        return html`<li>
          <span class=${EFFECT_LEVELS[what] || 'faint'}>${what}</span>
          <div>
            <strong>${objects}</strong> ${
              changes?.length
                ? changes.map(
                    ({ path, before, after }) =>
                      html`<code>${path}: <del>${before || 'none'}</del> → <ins>${after || 'none'}</ins></code>`,
                  )
                : details
            }
          </div>
        </li>`
      })}
    </ul>
    ${!effects.length && !hidden && html`<p>Nothing would change.</p>`}
    ${hidden > 0 && html`<p class="faint">${hidden} more objects would change, which you do not have permission to read.</p>`}
    ${assumptions.map((assumption) => html`<p class="faint">Assumed: ${assumption}.</p>`)}`
}

function UndoSteps({ revision, close }) {
  const plan = useLoaded(() => local('undo', { revision, dryRun: true }), [revision])
  const [result, setResult] = useState(null)
  const [busy, setBusy] = useState(false)
  const { steps = [], losses = [], hiddenLosses, forecastError, confirmation, basis } = result?.changed || result || plan.value || {}
  const isOpen = !result || Boolean(result.changed || confirmation) // the member also checks that the losses are the same
  const undo = async () => {
    setBusy(true)
    const request = { revision, dryRun: false, confirm: confirmation, basis }
    setResult(await local('undo', request).catch((error) => ({ message: error.code ? error.message : LOST })))
    setBusy(false)
    acted()
  }
  const hasConflicts = !confirmation && steps.some((step) => step.conflicts?.length)
  const hasWork = steps.some((step) => step.action !== 'none')
  return html`<h1 id="dialog-title">Undo change ${revision}</h1>
    <div class="body" aria-busy=${busy}>
      <${Problem} text=${result?.message || plan.message || (result && isOpen && CHANGED)} />
      ${!plan.value && !plan.message && html`<p class="faint" role="status">Checking…</p>`}
      <ul class="effects">
        ${steps.map(
          ({ object, action, fields = [], conflicts = [], error, warnings }) => html`<li>
            <span class="faint">${UNDO_VERBS[action]}</span>
            <div>
              <strong>${object.kind} ${object.name}</strong> ${fields.map((field) => html`<code>${field}</code>`)}
              ${[...(confirmation ? [] : conflicts), error].map((text) => html`<${Problem} text=${text} />`)}<${Warnings} texts=${warnings} />
            </div>
          </li>`,
        )}
      </ul>
      ${
        confirmation &&
        html`<section aria-label="Losses">
          <h2>This undo ${forecastError ? 'may delete' : 'deletes'} data or other objects</h2>
          <ul class="effects">
            ${losses.map(
              ({ object, reason }) => html`<li>
                <span class="bad">delete</span>
                <div><strong>${object.kind} ${object.name}</strong>${object.namespace && ` in ${object.namespace}`}: ${reason}</div>
              </li>`,
            )}
          </ul>
          <${Problem} text=${hiddenLosses && `Objects that you do not have permission to read: ${hiddenLosses}`} />
        </section>`
      }
      <${Warnings} texts=${forecastError ? [`no forecast is available: ${forecastError}`] : []} />
      ${hasConflicts && html`<${Problem} text="The change cannot be undone because of these conflicts." />`}
      ${result?.undoneBy > 0 && !result.done && html`<${Problem} text="The change was only partly undone." />`}
      ${
        plan.value &&
        isOpen &&
        !hasWork &&
        !hasConflicts &&
        !steps.some((step) => step.error) &&
        html`<p>There is nothing to undo: the objects are as before, or their controller recreates them.</p>`
      }
      ${result?.done && html`<p role="status"><${Mark} level="ok" />The change was undone.</p>`}
    </div>
    <footer>
      <button type="button" disabled=${busy} onClick=${close}>${isOpen ? 'Cancel' : 'Close'}</button>
      ${
        isOpen &&
        html`<button type="button" class=${confirmation ? 'danger' : 'primary'} disabled=${busy || hasConflicts || !hasWork} onClick=${undo}>
          ${confirmation ? 'Delete and undo' : 'Undo change'}
        </button>`
      }
    </footer>`
}
