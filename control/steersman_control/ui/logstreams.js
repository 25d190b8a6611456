// Reads and follows the logs of containers. A source is { pod, container, name, running, key }.

import { useEffect, useMemo, useState } from './vendor/htm-preact.js'
import { ask, get, socket } from './api.js'
import { findDeleted, keptLog, readKept } from './deletedpods.js'
import { apiPath } from './discovery.js'
import { store } from './store.js'

const TAIL_LINES = 1000 // read from each container at first
const MAX_LINES = 20000 // kept for the search; older lines are dropped
const CLOCKS_APART_MS = 5000 // how far a node's clock may be ahead, and a request may take
const REDRAW_MS = 150
const RECONNECT_MS = 3000
const ESCAPE_CODES = /\x1b(\[[0-9;?]*[ -/]*[@-~]|\][^\x07\x1b]*(\x07|\x1b\\)|[@-Z\\-_])/g // a terminal's: colours and the like

let lastId = 0

// `time` has nine decimals, so that times can be compared as text.
function parseLine(line, source) {
  const [stamp = '', seconds = '', fraction = ''] = /^(\d{4}-[\d-]+T[\d:]+)(?:\.(\d+))?Z /.exec(line) || []
  const time = seconds && `${seconds}.${fraction.padEnd(9, '0')}Z`
  return { id: (lastId += 1), source, time, text: line.slice(stamp.length).replace(ESCAPE_CODES, '').replace(/\r$/, '') }
}

export const byTime = (a, b) => (a.time < b.time ? -1 : a.time > b.time ? 1 : 0)

const podPath = ({ namespace, name }) => apiPath(['core', 'v1', 'pods', namespace, name])

const logPath = ({ pod, container }, options) =>
  `${podPath(pod)}/log?${new URLSearchParams({ container, timestamps: true, ...options })}`

async function readRun(source, options, signal) {
  const text = source.pod.kept
    ? await readKept(source, options.previous)
    : await (await ask(logPath(source, options), { accept: '*/*', signal })).text()
  return text
    .split('\n')
    .filter(Boolean)
    .map((line) => parseLine(line, source))
}

// Where the logs of a pod of the past are now: with the pod, or among those that its node keeps of deleted pods.
async function presentSource(source) {
  const { namespace, name, uid, kept } = source.pod
  if (kept) return source
  const present = await get(podPath(source.pod)).catch((error) => (error.code === 404 ? null : Promise.reject(error)))
  if (present?.metadata.uid === uid) return source
  const { pods, notes } = await findDeleted({ kind: 'Pod', namespace, name })
  const pod = pods.find((deleted) => deleted.uid === uid && deleted.containerNames.includes(source.container))
  if (!pod) throw new Error(['the pod has been deleted, and no log of it was found.', ...notes].join(' '))
  return { ...source, pod }
}

// The log of the container that ran at an earlier time. If it has restarted since, that log is now the previous one.
async function readPast(source, previous, until, signal) {
  const present = await presentSource(source)
  const runs = await Promise.allSettled([false, true].map((isPrevious) => readRun(present, { previous: isPrevious }, signal)))
  if (runs.every((run) => run.reason)) throw runs[0].reason
  const started = source.pod.runs[source.container]?.started
  const belongs = (time) => time <= until && (!started || (previous ? time < started : time >= started))
  for (const [index, { value = [] }] of runs.entries()) {
    const lines = value.filter((line) => belongs(Date.parse(line.time)))
    if (lines.length) return { lines, isCut: Boolean(present.pod.kept) && keptLog(present, index > 0).is_cut }
  }
  throw new Error('the container had written nothing by this time, or its log is no longer kept.')
}

// Returns { lines, isCut }. Without `tail`, it reads the whole log.
export async function readLines(source, { previous, until, tail }, signal) {
  if (until) return readPast(source, previous, until, signal)
  const lines = await readRun(source, { previous, ...(tail && { tailLines: tail + 1 }) }, signal)
  return { lines, isCut: !source.pod.kept && lines.length > tail }
}

// Calls `add` with new lines and whether earlier ones are missing, and `end` with a message or none when no more will come.
// Returns a function that stops it.
function stream(source, options, add, end) {
  const stopping = new AbortController()
  const read = async () => {
    try {
      const { lines, isCut } = await readLines(source, options, stopping.signal)
      add(lines, isCut)
      end('')
    } catch (error) {
      if (!stopping.signal.aborted) end(error.message)
    }
  }
  if (options.previous || options.until || source.pod.kept) {
    read()
    return () => stopping.abort()
  }
  const connection = socket(logPath(source, { tailLines: options.tail + 1, follow: true }), 'binary.k8s.io')
  const decoder = new TextDecoder()
  const openedAt = store.present()
  let earlier = 0 // the number of lines that were written before the stream was opened
  let partial = ''
  let unfinished = null // the line of `partial`, which is shown before its newline arrives
  let received = false
  connection.binaryType = 'arraybuffer'
  connection.onmessage = ({ data }) => {
    received = true
    const texts = (partial + decoder.decode(data, { stream: true })).split('\n')
    partial = texts.at(-1)
    const lines = texts.map((text) => parseLine(text, source))
    const continued = unfinished
    if (continued) lines[0] = Object.assign(continued, { text: lines[0].text })
    unfinished = lines.at(-1).time ? lines.at(-1) : null
    const added = lines.slice(continued ? 1 : 0, unfinished ? undefined : -1)
    earlier += added.filter((line) => Date.parse(line.time) <= openedAt + CLOCKS_APART_MS).length
    add(added, earlier > options.tail)
  }
  connection.onclose = () => {
    if (stopping.signal.aborted) return
    if (received) end(source.running ? 'the log stream was interrupted. Reconnecting…' : '')
    else read() // gets the reason why it cannot be followed
  }
  return () => {
    stopping.abort()
    connection.close()
  }
}

// The merged lines of some containers. A container that starts or restarts is followed without clearing the others.
// With `loadsMore`, the containers share MAX_LINES. `isCut` says whether there are earlier lines.
export function useLines(sources, selection, { previous, until, loadsMore }) {
  const tail = loadsMore ? Math.max(TAIL_LINES, Math.floor(MAX_LINES / sources.length)) : TAIL_LINES
  const [, redraw] = useState(0)
  const state = useMemo(
    () => ({ lines: [], streams: new Map(), latest: new Map(), notes: new Map(), retries: 0, isCut: false }),
    [selection, previous, until, loadsMore],
  )
  useEffect(() => () => state.streams.forEach((stop) => stop()), [state])
  const schedule = () => {
    state.due ||= setTimeout(() => {
      state.due = 0
      state.isCut ||= state.lines.length > MAX_LINES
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
      const add = (lines, isCut) => {
        state.isCut ||= isCut && !seenUntil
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
      const stop = stream(source, { previous, until, tail }, add, end)
      state.streams.set(source.key, stop)
    }
  }, [state, state.retries, sources.map((source) => source.key).join()])
  const notes = sources.map((source) => state.notes.get(source.key))
  return { lines: state.lines, isCut: state.isCut, hasEnded: !notes.includes(undefined), notes: notes.filter(Boolean) }
}
