// The logs of one container, or of all pods of a workload merged by time, with search and download.
// The pods are either those that exist, or the deleted ones whose logs the nodes keep.

import { html, useEffect, useLayoutEffect, useMemo, useRef, useState } from './vendor/htm-preact.js'
import { ask, socket } from './api.js'
import { findDeleted, keptLog, readKept } from './deletedpods.js'
import { apiPath } from './discovery.js'
import { fullTime, plural } from './format.js'
import { Choice, Note, save, useLoaded } from './parts.js'
import { store } from './store.js'

const TAIL_LINES = 1000 // read from each container at first
const MAX_LINES = 20000 // kept for the search; older lines are dropped
const SHOWN_LINES = 2000 // in the document; more make every update slow
const MAX_STREAMS = 30 // containers that are followed at once
const REDRAW_MS = 150
const RECONNECT_MS = 3000
const ALL_PODS = 'All pods'
const ALL_CONTAINERS = 'All containers'
const ESCAPE_CODES = /\x1b(\[[0-9;?]*[ -/]*[@-~]|\][^\x07\x1b]*(\x07|\x1b\\)|[@-Z\\-_])/g // a terminal's: colours and the like

let lastId = 0

// `time` has nine decimals, so that times can be compared as text.
function parseLine(line, source) {
  const [stamp = '', seconds = '', fraction = ''] = /^(\d{4}-[\d-]+T[\d:]+)(?:\.(\d+))?Z /.exec(line) || []
  const time = seconds && `${seconds}.${fraction.padEnd(9, '0')}Z`
  return { id: (lastId += 1), source, time, text: line.slice(stamp.length).replace(ESCAPE_CODES, '').replace(/\r$/, '') }
}

const byTime = (a, b) => (a.time < b.time ? -1 : a.time > b.time ? 1 : 0)

const logPath = ({ pod, container }, options) =>
  `${apiPath(['core', 'v1', 'pods', pod.namespace, pod.name])}/log?${new URLSearchParams({ container, timestamps: true, ...options })}`

async function readLines(source, options, until, signal) {
  const text = source.pod.kept
    ? await readKept(source, options.previous)
    : await (await ask(logPath(source, options), { accept: '*/*', signal })).text()
  const lines = text
    .split('\n')
    .filter(Boolean)
    .map((line) => parseLine(line, source))
  return until ? lines.filter((line) => Date.parse(line.time) <= until) : lines
}

// Calls `add` with new lines, and `end` with a message or none when no more will come. Returns a function that stops it.
function stream(source, { previous, until }, add, end) {
  const stopping = new AbortController()
  const options = { previous, ...(!until && { tailLines: TAIL_LINES }) }
  const read = async () => {
    try {
      add(await readLines(source, options, until, stopping.signal))
      end('')
    } catch (error) {
      if (!stopping.signal.aborted) end(error.message)
    }
  }
  if (previous || until || source.pod.kept) {
    read()
    return () => stopping.abort()
  }
  const connection = socket(logPath(source, { ...options, follow: true }), 'binary.k8s.io')
  const decoder = new TextDecoder()
  let partial = ''
  let received = false
  connection.binaryType = 'arraybuffer'
  connection.onmessage = ({ data }) => {
    received = true
    const lines = (partial + decoder.decode(data, { stream: true })).split('\n')
    partial = lines.pop()
    add(lines.map((line) => parseLine(line, source)))
  }
  connection.onclose = () => {
    if (stopping.signal.aborted) return
    if (partial) add([parseLine(partial, source)])
    if (received) end(source.running ? 'the log stream was interrupted. Reconnecting…' : '')
    else read() // gets the reason why it cannot be followed
  }
  return () => {
    stopping.abort()
    connection.close()
  }
}

// The merged lines of some containers. A container that starts or restarts is followed without clearing the others.
function useLines(sources, selection, previous, until) {
  const [, redraw] = useState(0)
  const state = useMemo(
    () => ({ lines: [], streams: new Map(), latest: new Map(), notes: new Map(), retries: 0 }),
    [selection, previous, until],
  )
  useEffect(() => () => state.streams.forEach((stop) => stop()), [state])
  const schedule = () => {
    state.due ||= setTimeout(() => {
      state.due = 0
      state.lines = state.lines.sort(byTime).slice(-MAX_LINES)
      redraw((count) => count + 1)
    }, REDRAW_MS)
  }
  useEffect(() => {
    for (const [key, stop] of state.streams) {
      if (sources.some((source) => source.key === key)) continue
      stop()
      state.streams.delete(key)
    }
    for (const source of sources.filter(({ key }) => !state.streams.has(key))) {
      const seenUntil = state.latest.get(source.name) // a new stream may repeat lines
      const add = (lines) => {
        for (const line of lines) if (!seenUntil || line.time > seenUntil) state.lines.push(line)
        if (lines.length) state.latest.set(source.name, lines.at(-1).time)
        state.notes.delete(source.key)
        schedule()
      }
      const end = (message) => {
        state.notes.set(source.key, message && `${source.name}: ${message}`)
        schedule()
        if (!source.running || previous || until) return
        setTimeout(() => {
          if (state.streams.get(source.key) !== stop) return
          state.streams.delete(source.key)
          state.retries += 1
          schedule()
        }, RECONNECT_MS)
      }
      const stop = stream(source, { previous, until }, add, end)
      state.streams.set(source.key, stop)
    }
  }, [state, state.retries, sources.map((source) => source.key).join()])
  return { lines: state.lines, notes: sources.map((source) => state.notes.get(source.key)).filter(Boolean) }
}

function highlighted(text, search) {
  const index = search ? text.toLowerCase().indexOf(search) : -1
  return index < 0
    ? text
    : html`${text.slice(0, index)}<mark>${text.slice(index, index + search.length)}</mark>${text.slice(index + search.length)}`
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
  const { lines, notes } = useLines(all.slice(0, MAX_STREAMS), `${showsDeleted}/${podName}/${containerName}`, previous, until)
  const needle = search.toLowerCase()
  const matching = needle ? lines.filter((line) => line.text.toLowerCase().includes(needle)) : lines
  const isMerged = all.length > 1 || lines.some((line) => line.source.name !== lines[0].source.name)

  const wasAtEnd = !box.current || box.current.scrollTop + box.current.clientHeight >= box.current.scrollHeight - 40
  useLayoutEffect(() => {
    if (wasAtEnd && box.current) box.current.scrollTop = box.current.scrollHeight
  })

  // The whole logs, not only the lines on the page.
  const download = async () => {
    const results = await Promise.allSettled(all.map((source) => readLines(source, { previous }, until)))
    const failure = results.find((result) => result.reason)
    setDownloadError(failure ? `The download is incomplete: ${failure.reason.message}` : '')
    const format = (line) => `${timestamps ? `${line.time} ` : ''}${all.length > 1 ? `[${line.source.name}] ` : ''}${line.text}\n`
    const allLines = results.flatMap((result) => result.value || []).sort(byTime)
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
    needle && `${matching.length} of ${plural(lines.length, 'loaded line')} match.`,
    matching.length > SHOWN_LINES && `The last ${SHOWN_LINES} lines are shown.`,
    all.length > MAX_STREAMS && `Only ${MAX_STREAMS} of ${all.length} containers are shown.`,
    until
      ? 'Logs up to the selected time.'
      : !previous && !showsDeleted && (all.some((source) => source.running) ? 'Following.' : 'No container is running.'),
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
      ${matching.slice(-SHOWN_LINES).map(
        ({ id, time, source, text }) => html`<div key=${id}>
          ${timestamps && time && html`<time title=${time}>${fullTime(time)} </time>`}
          ${isMerged && html`<span class="source">${source.name} </span>`}${highlighted(text, needle) || '\n'}
        </div>`,
      )}
    </pre>
  </div>`
}
