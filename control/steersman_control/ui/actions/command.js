// The dialog of an action that runs a `steer` command: its parameters, the command line to confirm, and the output.

import { html, useState } from '../vendor/htm-preact.js'
import { local } from '../api.js'
import { CommandLine, Mark, save, useLoaded } from '../parts.js'
import { acted } from '../store.js'
import { LOST, Problem, openDialog } from './dialog.js'

const TYPING_MS = 150

// { title, verb, command, parameters?, fields?, caveat?, dangerous?, typed?, saveAs? }. `command` is a key of the table in
// dashboardcommands.py. `fields` are the parameters to ask for: { name: { label, hint?, optional?, options?: [[value, text]] } }.
// `typed` is a name that the user must type to confirm. With `saveAs`, the standard output is a file of that name.
export const openCommand = (command) => openDialog({ View: CommandSteps, ...command })

function CommandSteps({
  title,
  verb,
  command,
  parameters: initial = {},
  fields = {},
  caveat,
  dangerous,
  typed = '',
  saveAs,
  close,
}) {
  const [parameters, setParameters] = useState(initial)
  const [confirmation, setConfirmation] = useState('')
  const [state, setState] = useState(null) // { run, stdout, stderr, exitCode, error } once it has started
  const [isSaved, setSaved] = useState(false)
  const isComplete = Object.entries(fields).every(([name, { optional }]) => optional || parameters[name])
  const plan = useLoaded(
    async () => isComplete && local('command', { command, parameters, dryRun: true }),
    [parameters],
    TYPING_MS,
  )
  const start = async (event) => {
    event.preventDefault()
    let latest = { exitCode: null }
    setState(latest)
    try {
      const { run } = await local('command', { command, parameters, dryRun: false })
      while (latest.exitCode === null) setState((latest = { run, ...(await local('output', { run })) }))
    } catch ({ code, message }) {
      setState({ ...latest, error: code ? message : LOST })
    }
    acted()
  }
  const heading = html`<h1 id="dialog-title">${title}</h1>`
  const commandLine = plan.value && html`<${CommandLine} text=${plan.value.commandLine} />`
  if (state) {
    const { run, stdout = '', stderr = '', exitCode, error } = state
    const isRunning = exitCode === null && !error
    const output = stderr + (saveAs ? '' : stdout)
    const hasFile = Boolean(saveAs && stdout && exitCode === 0)
    const isUnsaved = hasFile && !isSaved
    const download = () => (save(saveAs(parameters), stdout), setSaved(true))
    return html`${heading}
      <div class="body" aria-busy=${isRunning} data-unsaved=${isUnsaved || null}>
        ${commandLine} ${output && html`<pre class="output" role="log" tabindex="0"><span>${output}</span></pre>`}
        <p role="status">${isRunning ? html`<${Mark} level="new" />Running…` : exitCode === 0 && html`<${Mark} level="ok" />Done.`}</p>
        <${Problem} text=${error || (exitCode ? `The command failed with exit code ${exitCode}.` : '')} />
      </div>
      <footer key=${isRunning}>
        ${hasFile && html`<button type="button" class="primary" onClick=${download}>Download ${saveAs(parameters)}</button>`}
        ${
          isRunning
            ? html`<button type="button" disabled=${!run} onClick=${() => local('output', { run, interrupt: true })}>Interrupt</button>`
            : html`<button type="button" disabled=${isUnsaved} onClick=${close}>Close</button>`
        }
      </footer>`
  }
  return html`${heading}
    <form class="body" id="command" onSubmit=${start}>
      ${Object.entries(fields).map(
        ([name, field]) =>
          html`<${Field} ...${field} value=${parameters[name] || ''} onChange=${(value) => setParameters({ ...parameters, [name]: value })} />`,
      )}
      ${caveat && html`<p class="caveat">${caveat}</p>`}
      ${typed && html`<${Field} label=${`Type ${typed} to confirm`} value=${confirmation} onChange=${setConfirmation} />`}
      <div class="planned">${commandLine}<${Problem} text=${plan.message} /></div>
    </form>
    <footer>
      <button type="button" onClick=${close}>Cancel</button>
      <button form="command" class=${dangerous ? 'danger' : 'primary'} disabled=${!plan.value || confirmation !== typed}>${verb}</button>
    </footer>`
}

export const Field = ({ label, hint, options, value, onChange }) =>
  html`<label class="field">${label}${
    options
      ? html`<select onChange=${(event) => onChange(event.target.value)}>
        ${options.map(([option, text]) => html`<option value=${option} selected=${option === value}>${text}</option>`)}
      </select>`
      : html`<input placeholder=${hint} autocapitalize="off" spellcheck=${false} value=${value} onInput=${(event) => onChange(event.target.value.trim())} />`
  }</label>`
