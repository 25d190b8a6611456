// What a container prints, as it comes.

import { html, useEffect, useRef, useState } from './vendor/htm-preact.js'
import { ask, socket } from './api.js'
import { Note } from './parts.js'
import { apiPath } from './route.js'
import { store } from './store.js'

const TAIL = 1000 // lines to begin with
const KEPT = 4000 // pieces of text in the document; older ones go
const CODES = /\x1b(\[[0-9;?]*[ -/]*[@-~]|\][^\x07\x1b]*(\x07|\x1b\\)|[@-Z\\-_])/g // a terminal's: colours and the like

// pods: whose output can be chosen.
export function Log({ pods }) {
  const [chosen, setChosen] = useState('')
  const [container, setContainer] = useState('')
  const [previous, setPrevious] = useState(false)
  const [message, setMessage] = useState('')
  const [wraps, setWraps] = useState(true)
  const box = useRef()
  const pod = pods.find((one) => one.name === chosen) || pods[0]
  const name = pod?.containerNames?.includes(container) ? container : pod?.containerNames?.[0]
  const until = store.past?.time

  useEffect(() => {
    if (!pod) return undefined
    const element = box.current
    element.replaceChildren()
    setMessage('')
    const path = `${apiPath(['core', 'v1', 'pods', pod.namespace, pod.name])}/log`
    const asked = new URLSearchParams({ tailLines: TAIL, ...(name && { container: name }), ...(previous && { previous: true }) })
    const decoder = new TextDecoder()
    const add = (text) => {
      const isRead = element.scrollTop + element.clientHeight < element.scrollHeight - 40
      element.append(text.replace(CODES, ''))
      while (element.childNodes.length > KEPT) element.firstChild.remove()
      if (!isRead) element.scrollTop = element.scrollHeight
    }
    const stopping = new AbortController()
    let wire
    const read = async () => {
      if (until) asked.set('timestamps', 'true')
      if (until) asked.delete('tailLines')
      const text = await (await ask(`${path}?${asked}`, { accept: '*/*', signal: stopping.signal })).text()
      if (!until) return add(text)
      const found = text.split('\n').filter((line) => line && Date.parse(line.slice(0, line.indexOf(' '))) <= until)
      return add(
        found
          .slice(-TAIL)
          .map((line) => `${line.slice(line.indexOf(' ') + 1)}\n`)
          .join(''),
      )
    }
    const follow = async () => {
      asked.set('follow', 'true')
      wire = socket(`${path}?${asked}`, 'binary.k8s.io')
      wire.binaryType = 'arraybuffer'
      let received = false
      wire.onmessage = ({ data }) => {
        received = true
        add(decoder.decode(data, { stream: true }))
      }
      wire.onclose = () => {
        if (stopping.signal.aborted) return
        if (received) setMessage('The log stream has ended.')
        else (asked.delete('follow'), read().catch(fail)) // says why it cannot be followed
      }
    }
    const fail = (error) => error.name !== 'AbortError' && setMessage(error.message)
    ;(until || previous ? read() : follow()).catch(fail)
    return () => {
      stopping.abort()
      wire?.close()
    }
  }, [pod?.uid, name, previous, until])

  if (!pod) return html`<${Note}>No pods, so there are no logs.<//>`
  return html`<div class="fill log">
    <div class="choices">
      ${pods.length > 1 &&
      html`<label>Pod <select onChange=${(event) => setChosen(event.target.value)}>
        ${pods.map((one) => html`<option selected=${one === pod}>${one.name}</option>`)}
      </select></label>`}
      ${pod.containerNames?.length > 1 &&
      html`<label>Container <select onChange=${(event) => setContainer(event.target.value)}>
        ${pod.containerNames.map((one) => html`<option selected=${one === name}>${one}</option>`)}
      </select></label>`}
      <label><input type="checkbox" checked=${previous} onChange=${() => setPrevious(!previous)} /> Previous container</label>
      <label><input type="checkbox" checked=${wraps} onChange=${() => setWraps(!wraps)} /> Wrap lines</label>
      <span class="faint" role="status">
        ${message || (until ? 'Logs up to the selected time.' : previous ? '' : 'Following.')}
      </span>
    </div>
    <pre ref=${box} class=${wraps ? 'wraps' : ''} tabindex="0" role="log" aria-label="Logs" aria-live="off"></pre>
  </div>`
}
