// The page: its frame, and which view is shown.

import { html, render, useEffect, useLayoutEffect, useRef, useState } from './vendor/htm-preact.js'
import { about, begin as beginSession, call, signIn } from './api.js'
import { Dialogs, canAct } from './actions/dialog.js'
import { ApplyPage } from './actions/editor.js'
import { NoPast, Outdated, WhileAnswering } from './availability.js'
import { discover } from './discovery.js'
import { Finder, Found } from './finder.js'
import { Icon } from './icons.js'
import { Menu, VIEWS } from './menu.js'
import { ObjectPage } from './object.js'
import { withCode } from './parts.js'
import { begin as beginPermissions, home, loadMe, mayApply, me } from './permissions.js'
import { href, markHandled, route, updateAddress } from './route.js'
import { begin as beginStore, lookAt, store, subscribe, travel } from './store.js'
import { TimeBar } from './timebar.js'
import { begin as beginUsage } from './usage.js'
import { useProblems } from './why.js'
import { Drafts } from './work.js'

const TICK_MS = 5000 // redraw periodically, to update ages
const REJECTED = 'The cluster no longer accepts your credentials: they have been revoked, or have expired.'
const RESTARTED = 'You are signed out, because `steer ui` was started again.'

function Page() {
  const [, redraw] = useState(0)
  const [isMenuOpen, setMenuOpen] = useState(false)
  const main = useRef()
  const diagnosis = useProblems() // in every view, because it can make an object's health worse
  const { parts, asked } = route()
  const [view = 'overview', ...rest] = parts
  useLayoutEffect(() => {
    const rerender = () => redraw((count) => count + 1)
    const onHashChange = () => {
      markHandled()
      const at = Date.parse(route().asked.get('at')) || null
      if (askedNamespace() !== store.namespace) lookAt(askedNamespace())
      if (at !== (store.past?.time ?? null)) travel(at)
      rerender()
      setMenuOpen(false)
      main.current?.focus({ preventScroll: true })
    }
    const stop = subscribe(() => updateAddress() && rerender())
    addEventListener('hashchange', onHashChange)
    const timer = setInterval(rerender, TICK_MS)
    onHashChange()
    return () => {
      stop()
      removeEventListener('hashchange', onHashChange)
      clearInterval(timer)
    }
  }, [])
  const title = view === 'object' ? rest[4] : view === 'search' ? rest[0] : VIEWS[view]?.[0]
  useEffect(() => {
    document.title = [title, about.cluster || 'Steersman'].filter(Boolean).join(' · ')
  }, [title])

  if (store.signedOut) return html`<${SignIn} message=${store.signedOut.reason ? REJECTED : RESTARTED} />`
  const data = store.view
  const inside = (object) => !store.namespace || object.namespace === store.namespace
  const content = () => {
    if (store.past && !store.past.revision) return html`<${NoPast} />`
    if (view === 'object' && rest.length === 5)
      return html`<${ObjectPage} key=${rest.join('/')} view=${data} parts=${rest} asked=${asked} />`
    if (view === 'search') return html`<${Found} view=${data} text=${rest.join('/')} />`
    if (view === 'apply') return html`<${ApplyPage} />`
    return html`<${(VIEWS[view] || VIEWS.overview)[1]} key=${`${view}/${store.namespace}`} view=${data} parts=${rest} inside=${inside} diagnosis=${diagnosis} />`
  }
  return html`
    <button type="button" class="skip" onClick=${() => main.current.focus()}>Skip to content</button>
    <header class="top">
      <button type="button" class="menu-button" aria-label="Menu" aria-expanded=${isMenuOpen} onClick=${() => setMenuOpen(!isMenuOpen)}>
        <${Icon} name="menu" />
      </button>
      <a class="cluster" href=${href([])}><img src="icon.svg" alt="" />${about.cluster || 'Cluster'}</a>
      <${Finder} view=${data} />
      <${Namespaces} view=${data} />
      ${
        canAct() && mayApply()
          ? html`<a class="button" href=${href(['apply'])}>Apply YAML</a>`
          : html`<span class="faint" title="Changes need a role that allows them, steer ui without --read-only, and the present time.">Read-only</span>`
      }
      <span class="user faint" title=${me.groups.join(', ')}>${me.user}</span>
    </header>
    <${Outdated} view=${data} />
    <div class="frame">
      <${Menu} current=${view} isOpen=${isMenuOpen} close=${() => setMenuOpen(false)} />
      <main ref=${main} tabindex="-1" class=${store.past?.loading ? 'loading' : ''}>
        <${WhileAnswering} key=${store.past ? 'past' : 'now'}>${content()}<//>
      </main>
    </div>
    <${Dialogs} />
    <${TimeBar} />
  `
}

// A user of some namespaces sees one at a time: that of the object that is shown, or else the selected one.
function askedNamespace() {
  const { parts, asked } = route()
  const selected = asked.get('namespace') || ''
  if (!me.namespaces.length) return selected
  const ofObject = parts[0] === 'object' && parts[4] !== '-' && parts[4]
  return ofObject || selected || store.namespace || home()
}

function Namespaces({ view }) {
  const listed = view.list('namespaces').map((namespace) => namespace.name)
  const known = new Set([...(me.namespaces.length ? me.namespaces : [...listed, about.namespace || 'default']), store.namespace])
  const choose = ({ target }) => lookAt(target.value)
  return html`<select class="namespaces" aria-label="Namespace" onChange=${choose}>
    ${!me.namespaces.length && html`<option value="" selected=${!store.namespace}>All namespaces</option>`}
    ${[...known]
      .filter(Boolean)
      .sort()
      .map((name) => html`<option value=${name} selected=${name === store.namespace}>${name}</option>`)}
  </select>`
}

function SignIn({ message }) {
  const [refused, setRefused] = useState(message)
  const submit = async (event) => {
    event.preventDefault()
    signIn(event.target.elements.token.value)
    try {
      await call('me')
      location.reload()
    } catch (error) {
      signIn('')
      setRefused(error.code === 401 ? 'This token is not valid for this cluster.' : error.message)
    }
  }
  return html`<main class="sign-in">
    <h1>Sign in</h1>
    <p>Run <code>steer ui</code> on your workstation. It opens the dashboard and signs you in.</p>
    <form onSubmit=${submit}>
      <label>Or enter a token <input name="token" type="password" autocomplete="off" required /></label>
      <button>Sign in</button>
    </form>
    ${refused && html`<p class="bad" role="alert">${withCode(refused)}</p>`}
    <${Drafts} />
  </main>`
}

async function begin() {
  const refused = await beginSession()
  try {
    await loadMe()
  } catch (error) {
    render(
      error.code === 401
        ? html`<${SignIn} message=${refused || (about.local && error.reason ? REJECTED : '')} />`
        : html`<main class="sign-in"><h1>Connection failed</h1><p>${error.message}</p></main>`,
      document.body,
    )
    return
  }
  store.namespace = askedNamespace()
  beginPermissions()
  beginStore()
  beginUsage()
  await discover() // links need the kinds' plurals
  render(html`<${Page} />`, document.body)
}

begin()
