// Requests to the API, as whoever is signed in: by the browser's certificate, or by a key that lives in this tab alone.

const SUBPROTOCOL = 'base64url.bearer.authorization.k8s.io.' // how WebSockets, which have no headers, show it
const TABS_WAIT = 200 // ms for another tab to hand its key over

let key = sessionStorage.getItem('key') || ''
export const about = JSON.parse(sessionStorage.getItem('about') || '{}') // { cluster, namespace, local, canAct }, from `steer ui`
const tabs = new BroadcastChannel('steersman') // tabs of this very origin

tabs.onmessage = ({ data }) => {
  if (data === 'who is signed in?' && key) tabs.postMessage({ key, about })
  if (data.isNew) {
    keep(data) // `steer ui` was started again: the old key is worth nothing
    location.reload()
  }
}

export class ApiError extends Error {
  constructor(code, message) {
    super(message)
    this.code = code // of HTTP; 0: nobody answered
  }
}

function keep(found) {
  key = found.key
  Object.assign(about, found.about)
  sessionStorage.setItem('key', key)
  sessionStorage.setItem('about', JSON.stringify(about))
}

// Sign in by the address that `steer ui` printed, or as another tab is. Answers why the address does not count, if so.
export async function begin() {
  const code = /^#code=(\w+)$/.exec(location.hash)?.[1]
  if (code) {
    history.replaceState(null, '', '#/')
    try {
      const { key: given, ...session } = await (await send('session', { method: 'POST', headers: bearer(code) })).json()
      keep({ key: given, about: session })
      tabs.postMessage({ key, about, isNew: true })
    } catch (error) {
      return error.message
    }
  } else if (!key) {
    await new Promise((done) => {
      tabs.addEventListener('message', ({ data }) => data.key && (keep(data), done()))
      tabs.postMessage('who is signed in?')
      setTimeout(done, TABS_WAIT)
    })
  }
  return ''
}

export function signIn(token) {
  keep({ key: token.trim(), about: {} })
}

const bearer = (token) => (token ? { Authorization: `Bearer ${token}` } : {})

async function send(path, options) {
  let answer
  try {
    answer = await fetch(path, { cache: 'no-cache', ...options })
  } catch (error) {
    if (error.name === 'AbortError') throw error
    throw new ApiError(0, 'Cannot reach the cluster.')
  }
  if (answer.ok) return answer
  const text = await answer.text()
  let message = text
  try {
    message = JSON.parse(text).message || text
  } catch {
    // a proxy's own words
  }
  throw new ApiError(answer.status, message || `HTTP ${answer.status}`)
}

export const ask = (path, { accept = 'application/json', signal } = {}) =>
  send(path, { headers: { Accept: accept, ...bearer(key) }, signal })

export const get = async (path, options) => (await ask(path, options)).json()

// What only this page asks: see control/api/rest/ui.py.
export const call = (name, asked = {}) => get(`api/${name}?${new URLSearchParams(asked)}`)

// What `steer ui` answers itself: see cli/steersman_cli/commands/insight/dashboardcalls.py.
export const local = async (name, body) =>
  (await send(`local/${name}`, { method: 'POST', headers: bearer(key), body: JSON.stringify(body) })).json()

// Long-running requests go over WebSockets: of plain ones a browser has but six at a time.
export function socket(path, protocol) {
  const url = new URL(path, location.origin)
  url.protocol = url.protocol.replace('http', 'ws')
  const token = btoa(key).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '')
  return new WebSocket(url, key ? [SUBPROTOCOL + token, protocol] : [protocol])
}
