// The logs of one container, or of all pods of a workload merged by time, with search and download.
// The pods are either those that exist, or the deleted ones whose logs the nodes keep.
//
// It starts with the last 1,000 lines of each container. A search loads up to 20,000 lines, and Download gets the whole
// log.

import { html, useEffect, useLayoutEffect, useRef, useState } from './vendor/htm-preact.js'
import { findDeleted, keptLog } from './deletedpods.js'
import { fullTime, plural } from './format.js'
import { byTime, readLines, useLines } from './logstreams.js'
import { Choice, Note, save, useLoaded } from './parts.js'
import { store } from './store.js'

const SHOWN_LINES = 2000 // in the document; more make every update slow
const SHOWN_CHARACTERS = 500000 // likewise
const LINE_CHARACTERS = 10000 // shown of one line; a browser takes minutes to wrap megabytes
const MAX_STREAMS = 30 // containers that are followed at once
const ALL_PODS = 'All pods'
const ALL_CONTAINERS = 'All containers'

const omitted = (count) => count > 0 && html`<span class="faint"> [${plural(count, 'more character')} in the download] </span>`

// A line with its first match marked. Of a very long line, only the start or the part around the match is shown.
function highlighted(text, search) {
  if (text.length <= LINE_CHARACTERS && !search) return text
  const index = text.toLowerCase().indexOf(search)
  const after = index + search.length
  const start = Math.max(0, Math.min(index - LINE_CHARACTERS / 2, text.length - LINE_CHARACTERS))
  const end = start + LINE_CHARACTERS
  const match = search && html`<mark>${text.slice(index, after)}</mark>`
  return [omitted(start), text.slice(start, index), match, text.slice(after, end), omitted(text.length - end)]
}

// The last lines, as many as the document can take.
function lastLines(lines) {
  let characters = 0
  const candidates = lines.slice(-SHOWN_LINES)
  const tooMuch = candidates.findLastIndex(({ text }) => (characters += Math.min(text.length, LINE_CHARACTERS)) > SHOWN_CHARACTERS)
  return candidates.slice(tooMuch + 1)
}

// subject: the pod or workload, as { kind, namespace, name }. Deleted pods are shown at first if it has no others.
export function Log({ pods: existing, subject }) {
  const { kind, namespace, name } = subject
  const [deletedChoice, setDeletedChoice] = useState(null)
  const ownsPods = Boolean(namespace) && kind !== 'Service'
  const showsDeleted = ownsPods && (deletedChoice ?? !existing.length)
  const deleted = useLoaded(async () => showsDeleted && findDeleted(subject), [showsDeleted, kind, namespace, name])
  const pods = showsDeleted ? deleted.value?.pods || [] : existing
  const [podChoices, setPodChoices] = useState({}) // by `showsDeleted`
  const podName = podChoices[showsDeleted] || (showsDeleted && (pods.find((pod) => pod.failed) || pods[0])?.name) || ALL_PODS
  const setPodName = (chosen) => setPodChoices({ ...podChoices, [showsDeleted]: chosen })
  const [containerName, setContainerName] = useState('')
  const [options, setOptions] = useState({ previous: false, timestamps: false, wraps: true })
  const [search, setSearch] = useState('')
  const [loadsMore, setLoadsMore] = useState(false)
  const [downloadError, setDownloadError] = useState('')
  const { previous, timestamps, wraps } = options
  const box = useRef()
  const until = store.past?.time
  const chosenPods = pods.filter((pod) => podName === ALL_PODS || pod.name === podName)
  const containers = [...new Set(chosenPods.flatMap((pod) => pod.containerNames))]
  const container = [...containers, ALL_CONTAINERS].includes(containerName) ? containerName : chosenPods[0]?.defaultContainer
  const all = chosenPods.flatMap((pod) =>
    pod.containerNames
      .filter((candidate) => container === ALL_CONTAINERS || candidate === container)
      .map((candidate) => ({
        pod,
        container: candidate,
        name: container === ALL_CONTAINERS ? `${pod.name}/${candidate}` : pod.name,
        running: pod.runs[candidate]?.running,
        key: `${pod.uid}/${candidate}/${JSON.stringify(pod.runs[candidate])}`,
      })),
  )
  const selection = `${showsDeleted}/${podName}/${containerName}`
  const { lines, notes, isCut, hasEnded } = useLines(all.slice(0, MAX_STREAMS), selection, { previous, until, loadsMore })
  const needle = search.toLowerCase()
  useEffect(() => {
    if (needle && isCut) setLoadsMore(true)
  }, [needle, isCut])
  const matching = needle ? lines.filter((line) => line.text.toLowerCase().includes(needle)) : lines
  const shown = lastLines(matching)
  const isMerged = all.length > 1 || lines.some((line) => line.source.name !== lines[0].source.name)

  const wasAtEnd = !box.current || box.current.scrollTop + box.current.clientHeight >= box.current.scrollHeight - 40
  useLayoutEffect(() => {
    if (wasAtEnd && box.current) box.current.scrollTop = box.current.scrollHeight
  })

  // The whole logs, not only the lines on the page.
  const download = async () => {
    const results = await Promise.allSettled(all.map((source) => readLines(source, { previous, until })))
    const failure = results.find((result) => result.reason)
    setDownloadError(failure ? `The download is incomplete: ${failure.reason.message}` : '')
    const format = (line) => `${timestamps ? `${line.time} ` : ''}${all.length > 1 ? `[${line.source.name}] ` : ''}${line.text}\n`
    const allLines = results.flatMap((result) => result.value?.lines || []).sort(byTime)
    if (allLines.length || !failure) save(`${podName === ALL_PODS ? name : chosenPods[0]?.kept?.name || podName}.log`, allLines.map(format).join(''))
  }
  const toggle = (option, label) =>
    html`<label>
      <input type="checkbox" checked=${options[option]} onChange=${() => setOptions({ ...options, [option]: !options[option] })} /> ${label}
    </label>`

  const deletedToggle = html`<label>
    <input type="checkbox" checked=${showsDeleted} onChange=${() => setDeletedChoice(!showsDeleted)} /> Deleted pods
  </label>`
  const isEmpty = !pods.length && !lines.length
  const searchResult = deleted.message || (deleted.value ? 'No node keeps logs of deleted pods for this object.' : 'Searching…')
  const shownLogs = showsDeleted ? all.map((source) => keptLog(source, previous)) : []
  const status = [
    showsDeleted && !isEmpty && (chosenPods.length === 1 ? 'This pod was deleted.' : 'These pods were deleted.'),
    shownLogs.length === 1 && shownLogs[0].failed && `The container exited with code ${shownLogs[0].exit_code}.`,
    shownLogs.some((log) => log.is_cut) && 'Only the end of the log was kept.',
    ...(deleted.value?.notes || []),
    isCut && `Earlier lines are not loaded. ${loadsMore || until ? 'The download has all that are kept.' : 'Search or download the log to get them.'}`,
    needle && `${matching.length} of ${plural(lines.length, 'loaded line')} match.`,
    matching.length > shown.length && `The last ${shown.length} lines are shown.`,
    all.length > MAX_STREAMS && `Only ${MAX_STREAMS} of ${all.length} containers are shown.`,
    (until || previous || showsDeleted) && !hasEnded && 'Loading…',
    until
      ? hasEnded && 'Logs up to the selected time.'
      : !previous && !showsDeleted && !store.silence && (all.some((source) => source.running) ? 'Following.' : 'No container is running.'),
    downloadError,
  ]
  const podNames = [...new Set([ALL_PODS, podName, ...pods.map((pod) => pod.name)])]
  return html`<div class="fill log">
    <div class="choices">
      <input type="search" placeholder="Search logs" aria-label="Search logs" value=${search} onInput=${(event) => setSearch(event.target.value)} />
      ${(pods.length > 1 || podName !== ALL_PODS) && html`<${Choice} label="Pod" options=${podNames} value=${podName} onChange=${setPodName} />`}
      ${
        containers.length > 1 &&
        html`<${Choice} label="Container" options=${[...containers, ALL_CONTAINERS]} value=${container} onChange=${setContainerName} />`
      }
      ${toggle('previous', 'Previous container')} ${toggle('timestamps', 'Timestamps')} ${toggle('wraps', 'Wrap lines')}
      ${ownsPods && deletedToggle}
      <button type="button" onClick=${download}>Download</button>
      <span class="faint" role="status">${status.filter(Boolean).join(' ')}</span>
    </div>
    ${notes.length > 0 && html`<p class="faint stream-notes">${notes[0]}${notes.length > 1 && ` (and ${notes.length - 1} more)`}</p>`}
    ${isEmpty && html`<${Note}>${showsDeleted ? searchResult : 'No pods, so there are no logs.'}<//>`}
    <pre ref=${box} class=${wraps ? 'wraps' : ''} tabindex="0" role="log" aria-label="Logs" aria-live="off">
      ${shown.map(
        ({ id, time, source, text }) => html`<div key=${id}>
          ${timestamps && time && html`<time title=${time}>${fullTime(time)} </time>`}
          ${isMerged && html`<span class="source">${source.name} </span>`}${highlighted(text, needle) || '\n'}
        </div>`,
      )}
    </pre>
  </div>`
}
