// API requests, authenticated with the browser's client certificate or with a token in this tab's session storage.

const SUBPROTOCOL = 'base64url.bearer.authorization.k8s.io.' // carries the token on WebSockets, which cannot set headers
const TABS_WAIT = 1000 // ms for another tab to hand its key over, before the page asks for a token

let key = sessionStorage.getItem('key') || ''
export const about = JSON.parse(sessionStorage.getItem('about') || '{}') // { cluster, namespace, local, canAct, hasRepository }, from `steer ui`
const tabs = new BroadcastChannel('steersman') // tabs of this very origin

tabs.onmessage = ({ data }) => {
  if (data === 'who is signed in?' && key) tabs.postMessage({ key, about })
  if (data.isNew) {
    saveSession(data) // `steer ui` was restarted, so the old key is invalid
    location.reload()
  }
}

export class ApiError extends Error {
  constructor(code, message, reason = '') {
    super(message)
    this.reason = reason // Kubernetes' reason. The refusals of `steer ui` itself have none.
    this.code = code // the HTTP status, or 0 if there was no response
  }
}

function saveSession(session) {
  key = session.key
  Object.assign(about, session.about)
  sessionStorage.setItem('key', key)
  sessionStorage.setItem('about', JSON.stringify(about))
}

// Sign in with the URL that `steer ui` printed, or with another tab's key. Returns an error message, or ''.
export async function begin() {
  const code = /^#code=(\w+)$/.exec(location.hash)?.[1]
  if (code) {
    history.replaceState(null, '', '#/')
    try {
      const { key: newKey, ...session } = await (await send('session', { method: 'POST', headers: bearer(code) })).json()
      saveSession({ key: newKey, about: session })
      tabs.postMessage({ key, about, isNew: true })
    } catch (error) {
      return error.message
    }
  } else if (!key) {
    await new Promise((done) => {
      tabs.addEventListener('message', ({ data }) => data.key && (saveSession(data), done()))
      tabs.postMessage('who is signed in?')
      setTimeout(done, TABS_WAIT)
    })
    if (!key) tabs.addEventListener('message', ({ data }) => data.key && location.reload()) // a busy tab answers late
  }
  return ''
}

export function signIn(token) {
  saveSession({ key: token.trim(), about: {} })
}

const bearer = (token) => (token ? { Authorization: `Bearer ${token}` } : {})

async function send(path, options) {
  let response
  try {
    response = await fetch(path, { cache: 'no-cache', ...options })
  } catch (error) {
    if (error.name === 'AbortError') throw error
    throw new ApiError(0, error.name === 'TimeoutError' ? 'The cluster does not answer.' : 'Cannot reach the cluster.')
  }
  if (response.ok) return response
  const text = await response.text()
  let status = {}
  try {
    status = JSON.parse(text) || {}
  } catch {
    // not JSON, such as a proxy's error page
  }
  throw new ApiError(response.status, status.message || text || `HTTP ${response.status}`, status.reason)
}

export const ask = (path, { accept = 'application/json', signal } = {}) =>
  send(path, { headers: { Accept: accept, ...bearer(key) }, signal })

export const get = async (path, options) => (await ask(path, options)).json()

// An integer that a Number would round becomes a BigInt.
export const parseExactly = (text) =>
  JSON.parse(text, (_, value, { source = '' } = {}) =>
    typeof value === 'number' && !Number.isSafeInteger(value) && /^-?\d+$/.test(source) ? BigInt(source) : value,
  )

export const getExactly = async (path) => parseExactly(await (await ask(path)).text())

// Calls that exist only for the dashboard: see control/steersman_control/api/rest/ui.py.
export const call = (name, params = {}, options = {}) => get(`api/${name}?${new URLSearchParams(params)}`, options)

// What `steer ui` answers itself: see cli/steersman_cli/commands/insight/dashboardcalls.py.
export const local = async (name, body) =>
  (await send(`local/${name}`, { method: 'POST', headers: bearer(key), body: JSON.stringify(body) })).json()

// Long-running requests use WebSockets, because browsers allow only six plain HTTP connections per host.
export function socket(path, protocol) {
  const url = new URL(path, location.origin)
  url.protocol = url.protocol.replace('http', 'ws')
  const token = btoa(key).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '')
  return new WebSocket(url, key ? [SUBPROTOCOL + token, protocol] : [protocol])
}
