// Shells in containers, over the exec subresource's WebSocket. A shell keeps running while the user looks at other pages.
//
// A terminal skips output that comes faster than the browser can show it.

import { get, socket } from '../api.js'
import { apiPath } from '../discovery.js'
import { changed } from '../store.js'
import { terminals } from '../work.js'

const [STDIN, STDOUT, STDERR, STATUS, RESIZE] = [0, 1, 2, 3, 4] // the first byte of a message
const SHELL = ['sh', '-c', 'export TERM=xterm-256color; if command -v bash >/dev/null; then exec bash; else exec sh; fi']
const MAX_BACKLOG = 128 << 10 // bytes that wait for the screen
const SKIPPED = '\x18\r\n[output was skipped, because it came faster than it can be shown]\r\n' // CAN ends an escape sequence

const keyOf = (pod, container) => `${pod.uid}/${container}`

// The shell in a container, which is started if there is none. `parts` are the address of the page that shows it.
// Its `element` can be moved between pages. It `isUsed` once the user has typed.
export function shellIn(pod, container, parts) {
  const key = keyOf(pod, container)
  const shell = terminals.get(key) || start(pod, container)
  terminals.delete(key) // the last entry is the one that was shown last
  terminals.set(key, Object.assign(shell, { parts }))
  return shell
}

function start(pod, container) {
  const closing = new AbortController()
  const shell = {
    pod,
    container,
    title: `Terminal in ${pod.name}`,
    element: Object.assign(document.createElement('div'), { className: 'terminal-screen' }),
    status: { text: 'Connecting…' },
    isUsed: false,
    close() {
      closing.abort()
      if (terminals.get(keyOf(pod, container)) === shell) terminals.delete(keyOf(pod, container))
      report({ text: 'The terminal is closed.', ended: true })
    },
  }
  const report = (status) => {
    shell.status = status
    changed()
  }
  connect(shell, report, closing.signal).catch((error) => report({ text: error.message, ended: true }))
  return shell
}

// Returns a function that writes output. A WebSocket cannot slow its sender down, so the oldest part of a flood is dropped.
// Otherwise the screen would show old output long after Ctrl-C.
function writerOf(terminal) {
  let backlog = []
  let size = 0
  let isWriting = false
  const flush = () => {
    isWriting = backlog.length > 0
    for (const [index, chunk] of backlog.entries()) terminal.write(chunk, index === backlog.length - 1 ? flush : undefined)
    backlog = []
    size = 0
  }
  return (bytes) => {
    backlog.push(bytes)
    size += bytes.length
    if (size > 2 * MAX_BACKLOG) {
      let dropped = 0
      while (size > MAX_BACKLOG && dropped < backlog.length - 1) size -= backlog[dropped++].length
      if (dropped) {
        backlog.splice(0, dropped, SKIPPED)
        size += SKIPPED.length
      }
    }
    if (!isWriting) flush()
  }
}

async function connect(shell, report, signal) {
  const { element, pod, container } = shell
  const [xterm, { FitAddon }] = await Promise.all([import('../vendor/xterm.js'), import('../vendor/xterm-fit.js')])
  if (signal.aborted) return
  const terminal = new xterm.Terminal({
    fontSize: 13,
    fontFamily: "ui-monospace, 'DejaVu Sans Mono', monospace",
    scrollback: 5000,
  })
  const fit = new FitAddon()
  terminal.loadAddon(fit)
  terminal.attachCustomKeyEventHandler((event) => !(event.key === 'Tab' && event.shiftKey)) // the keyboard's way out
  terminal.open(element)
  const path = apiPath(['core', 'v1', 'pods', pod.namespace, pod.name])
  const query = new URLSearchParams({ container, stdin: true, stdout: true, tty: true, killOnDisconnect: true })
  for (const word of SHELL) query.append('command', word)
  const exec = socket(`${path}/exec?${query}`, 'v4.channel.k8s.io')
  exec.binaryType = 'arraybuffer'
  const send = (channel, text) =>
    exec.readyState === WebSocket.OPEN && exec.send(new TextEncoder().encode(String.fromCharCode(channel) + text))
  const resize = () => {
    if (!element.clientHeight) return // another page is shown
    fit.fit()
    send(RESIZE, JSON.stringify({ Width: terminal.cols, Height: terminal.rows }))
  }
  const sizes = new ResizeObserver(resize)
  sizes.observe(element)
  terminal.onData((text) => {
    shell.isUsed ||= !text.startsWith('\x1b') // the terminal itself answers queries with escape sequences
    send(STDIN, text)
  })
  shell.focus = () => terminal.focus()
  const write = writerOf(terminal)
  let wasOpen = false
  let result = null
  exec.onopen = () => {
    wasOpen = true
    resize()
    terminal.focus()
    report({ text: `Connected to ${pod.name}. Commands here have no forecast, and cannot be undone. Shift+Tab leaves the terminal.` })
  }
  exec.onmessage = ({ data }) => {
    const bytes = new Uint8Array(data)
    if (bytes[0] === STDOUT || bytes[0] === STDERR) write(bytes.subarray(1))
    else if (bytes[0] === STATUS && bytes.length > 1) result = JSON.parse(new TextDecoder().decode(bytes.subarray(1)))
  }
  exec.onclose = async () => {
    if (signal.aborted) return
    // A browser hides why a WebSocket was refused. The same request without the upgrade gets the reason.
    const refusal = wasOpen
      ? ''
      : await get(`${path}/exec?${query}`).then(
          () => '',
          (error) => error.message,
        )
    report({ ended: true, ...ending(result, refusal, pod) })
  }
  signal.addEventListener('abort', () => {
    sizes.disconnect()
    exec.close()
    terminal.dispose()
  })
}

function ending(result, refusal, pod) {
  if (!result) return { failed: true, text: refusal || 'The connection was lost.' }
  if (result.status === 'Success' || result.reason === 'NonZeroExitCode') return { text: 'The shell has exited.' }
  if (!/executable file not found|no such file/i.test(result.message)) return { failed: true, text: result.message }
  return {
    failed: true,
    text: `This container has no shell. Run: steer debug -n ${pod.namespace} ${pod.name} -it --image busybox`,
  }
}
