// The answers of `steer why`: what is wrong, its cause, and the fix.

import { html } from './vendor/htm-preact.js'
import { canAct, openAction } from './actions/dialog.js'
import { get, local } from './api.js'
import { apiPath } from './discovery.js'
import { levelOf } from './health.js'
import { Icon } from './icons.js'
import { Age, CommandLine, Mark, usePolled } from './parts.js'
import { mayOn } from './permissions.js'
import { hrefOf, hrefOfText } from './route.js'
import { scope, store } from './store.js'

const POLL_MS = 30000 // for problems that show in no status
const OVERVIEW_APART_MS = 5000 // at least, because the member examines every workload
const PASSIVE = 'passive=true' // an open page must not send requests to applications
const OUTCOME_POLL_MS = 3000
const DETAILS = { log: 'Log', setting: 'Setting', change: 'Change', context: 'Also' } // by kind
// A clause can start with a name, whose case must stay.
const sentence = (clause) => clause.replace(/^[a-z](?=[a-z]* )/, (letter) => letter.toUpperCase()).replace(/[^.:]$/, '$&.')

// Text in backticks, and the words that can only be code: a=b, paths, variables, flags and camelCase fields.
const CODE = /`([^`]+)`|(?<=^|[\s(])([\w./-]+=[^\s,;)]*[^\s,;).]|(?:\/|--|\$)[\w./${}()-]*[\w/})]|[A-Z][A-Z\d]*_[A-Z\d_]+|[a-z][a-z.]*[A-Z][\w.]*\w)/

// A sentence of an answer, with its code set as code. `split` puts the two groups of CODE after each plain part.
const Prose = ({ text }) =>
  sentence(text)
    .split(CODE)
    .map((part, index) => (index % 3 === 0 ? part : part && html`<code>${part}</code>`))

const canFix = (patch) =>
  patch && canAct() && (patch.recreate ? ['delete', 'create'] : ['patch']).every((verb) => mayOn(verb, patch.object))

// The explanation on an object's page.
export function Why({ parts, object, about, pods }) {
  const { resourceVersion, namespace } = object.metadata
  const podStates = pods.map((pod) => pod.word + pod.ready).join() // a pod can fail without a change to its workload
  const at = store.past?.revision || ''
  const { value: answer, message } = usePolled(
    () => get(`/why${apiPath(parts)}?${PASSIVE}${at && `&at=${at}`}`),
    [resourceVersion, at, podStates],
    POLL_MS,
  )
  if (message) return html`<section class="why card warn" aria-label="Status">The status is unknown: ${message}</section>`
  if (!answer) return about?.message && html`<section class="why card ${about.level}">${about.message}</section>`
  const isProblem = Boolean(answer.problem && (answer.severity || answer.fix || answer.cause))
  const details = answer.details || []
  const findings = (answer.findings || []).filter(({ text }) => !details.some((detail) => detail.text === text))
  return html`<section class="why card ${levelOf(answer)}" aria-label="Status">
    <p><${Mark} level=${levelOf(answer)} /><span>${isProblem ? answer.problem : answer.answer}</span></p>
    ${isProblem && answer.cause && html`<p class="cause"><${Prose} text=${answer.cause} /></p>`}
    ${isProblem && html`<div class="diagnosis"><dl><${FixRow} answer=${answer} /></dl><${Actions} answer=${answer} /></div>`}
    ${
      (details.length > 0 || findings.length > 0) &&
      html`<details>
        <summary>Details</summary>
        <div class="diagnosis"><dl>
          <${DetailRows} details=${details} />
          ${findings.length > 0 && html`<dt>Evidence</dt><dd><${Findings} items=${findings} namespace=${namespace} /></dd>`}
        </dl></div>
      </details>`
    }
    <${Hidden} answer=${answer} />
  </section>`
}

export const Hidden = ({ answer }) =>
  answer.hidden?.length > 0 &&
  html`<p class="faint" title=${answer.hidden.join(', ')}>
    This may be incomplete: you have no permission to read all ${answer.hidden.map((resource) => resource.split('.')[0]).join(', ')}.
  </p>`

// `steer why` without an object: { value }, { message }, or {} meanwhile. It is asked again when an object's health changes.
export function useProblems() {
  const view = store.view
  const query = String(
    new URLSearchParams({ namespace: store.live.of.pods.limited ? scope() : store.namespace, at: store.past?.revision || '' }),
  )
  const load = async () => {
    const answer = await get(`/why?${PASSIVE}&${query}`)
    const problems = answer.problems || []
    view.diagnose(problems)
    return { ...answer, problems, query }
  }
  const result = usePolled(load, [query, view, view.health.symptoms], POLL_MS, OVERVIEW_APART_MS)
  return result.message || result.value?.query === query ? result : {}
}

// One row of the overview: a title and the cause. It opens to the fix and the details.
export function ProblemRow({ answer }) {
  const { problem, cause, object, patch, findings, details = [] } = answer
  return html`<details class="problem-row">
    <summary>
      <${Mark} level=${levelOf(answer)} />
      <span><strong>${problem}</strong> ${cause && html`<span class="cause"><${Prose} text=${cause} /></span>`}</span>
      ${canFix(patch) && html`<small class="pill">Fix available</small>`}<${Icon} name="chevron" />
    </summary>
    <div class="diagnosis">
      <dl>
        <${FixRow} answer=${answer} />
        <${DetailRows} details=${details} />
        ${findings?.length > 0 && html`<dt>Affects</dt><dd><${Findings} items=${findings} namespace="" /></dd>`}
      </dl>
      <${Actions} answer=${answer}>${object?.name && html`<a class="button" href=${hrefOf(object)}>Open ${object.kind}</a>`}<//>
    </div>
  </details>`
}

const FixRow = ({ answer: { fix, command, patch } }) =>
  (fix || command) &&
  html`<dt>Fix</dt><dd>${fix && html`<${Prose} text=${fix} />`}${command && !canFix(patch) && html`<${CommandLine} text=${command} />`}</dd>`

const Actions = ({ answer, children }) =>
  html`<div class="actions">
    ${canFix(answer.patch) && html`<button type="button" class="primary" onClick=${() => openFix(answer)}>Fix</button>`}${children}
  </div>`

// The details by kind. Log lines and settings are code.
const DetailRows = ({ details }) =>
  Object.entries(DETAILS).map(([kind, heading]) => {
    const texts = details.filter((detail) => (detail.kind in DETAILS ? detail.kind : 'context') === kind).map(({ text }) => text)
    const isCode = kind === 'log' || kind === 'setting'
    const body = isCode ? html`<pre>${texts.join('\n')}</pre>` : texts.map((text) => html`<p><${Prose} text=${text} /></p>`)
    return texts.length > 0 && html`<dt>${heading}</dt><dd>${body}</dd>`
  })

// Repeats the question after a fix, for as long as the dialog is open.
function Outcome({ before }) {
  const ask = async () => {
    const { isGone, answer } = await local('outcome', before)
    if (!isGone) return [levelOf(answer), `Not fixed yet: ${answer.answer}`]
    return [levelOf(answer), answer.severity ? `The original problem is gone, but: ${answer.answer}` : 'The problem is gone.']
  }
  const { value, message } = usePolled(ask, [], OUTCOME_POLL_MS)
  const [level, text] = message ? ['warn', message] : value || ['new', 'Checking whether the problem is gone…']
  return html`<p aria-live="polite"><${Mark} level=${level} />${text}</p>`
}

function openFix(answer) {
  const { patch } = answer
  const { kind, namespace, name } = patch.object
  openAction({
    title: `Fix ${kind} ${namespace ? `${namespace}/` : ''}${name}`,
    verb: 'Apply fix',
    request: { action: 'fix', namespace, patch },
    Form: () => html`<ul class="patch">${patch.changes.map((change) => html`<li><code>${change}</code></li>`)}</ul>`,
    outcome: !patch.nextSteps?.length && html`<${Outcome} before=${answer} />`,
    dangerous: patch.recreate,
    irreversible: patch.recreate,
    caveat: patch.recreate
      ? `This deletes the ${kind} and creates it again, which cannot be undone. Files in a pod's containers and emptyDir volumes are lost.`
      : 'If you apply this object from a file, make the same change there.',
  })
}

const Findings = ({ items, namespace }) =>
  items?.length > 0 &&
  html`<ul class="findings">
    ${items.map(
      (finding) => html`<li>
        ${finding.object ? html`<a href=${hrefOfText(finding.object, namespace)}>${finding.text}</a>` : finding.text} ${
          finding.time && html`<${Age} since=${Date.parse(finding.time)} ago />`
        }
        <${Findings} items=${finding.findings} namespace=${namespace} />
      </li>`,
    )}
  </ul>`
