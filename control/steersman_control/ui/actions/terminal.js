// The terminal tab of a pod or a workload.

import { html, useEffect, useLayoutEffect, useRef, useState } from '../vendor/htm-preact.js'
import { Choice, Note } from '../parts.js'
import { terminals } from '../work.js'
import { shellIn } from './shells.js'

// The tab stays with its shell. It must not move to another pod while the user types.
export function Terminal({ parts, pods }) {
  const address = ['object', ...parts]
  const running = pods.filter((pod) => !pod.ended && pod.node)
  const preferred = running.find((pod) => pod.ready && !pod.deleting) || running[0]
  const [shell, setShell] = useState(() => [...terminals.values()].findLast((open) => String(open.parts) === String(address)))
  const screen = useRef()
  const open = (pod, container) => setShell(shellIn(pod, pod.containerNames.includes(container) ? container : pod.defaultContainer, address))
  useEffect(() => {
    if (!shell && preferred) open(preferred)
  }, [preferred?.uid])
  useLayoutEffect(() => {
    if (!shell) return undefined
    screen.current.replaceChildren(shell.element)
    shell.focus?.()
    return () => (!shell.isUsed || shell.status.ended) && shell.close()
  }, [shell])
  if (!shell) return html`<${Note}>${preferred ? 'Connecting…' : 'No pod is running, so there is no container to open a terminal in.'}<//>`
  const { pod, container, status } = shell
  const successor = running.find(({ uid, deleting }) => uid === pod.uid && !deleting) || preferred
  const reconnect = () => {
    shell.close()
    open(successor, container)
  }
  return html`<div class="fill">
    <div class="choices">
      <${Choice}
        label="Pod" options=${[...new Set([pod.name, ...running.map(({ name }) => name)])]} value=${pod.name}
        onChange=${(name) => open(running.find((candidate) => candidate.name === name), container)}
      />
      <${Choice} label="Container" options=${pod.containerNames} value=${container} onChange=${(name) => open(pod, name)} />
      ${status.ended && successor && html`<button type="button" onClick=${reconnect}>${successor.uid === pod.uid ? 'Reconnect' : `Connect to ${successor.name}`}</button>`}
      <span class=${status.failed ? 'bad' : 'faint'} role="status">${status.text}</span>
      ${!status.ended && html`<button type="button" onClick=${shell.close}>Disconnect</button>`}
    </div>
    <div class="terminal-frame"><div ref=${screen}></div></div>
  </div>`
}
