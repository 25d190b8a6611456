// The deleted pods whose logs the nodes keep, in the form in which the log view takes pods.

import { call } from './api.js'
import { fullTime, plural } from './format.js'

// The kinds whose logs can be found when the object itself is gone, by their plural names.
export const KINDS_WITH_LOGS = {
  pods: 'Pod',
  deployments: 'Deployment',
  replicasets: 'ReplicaSet',
  statefulsets: 'StatefulSet',
  daemonsets: 'DaemonSet',
  jobs: 'Job',
  cronjobs: 'CronJob',
}

// Returns { pods, notes }, with the newest pod first.
export async function findDeleted({ kind, namespace, name }) {
  const found = await call('deleted-pods', { namespace, kind, name })
  const pods = found.pods.map((kept) => {
    const failure = kept.logs.find((log) => log.failed)
    const failed = Boolean(failure || kept.reason)
    return {
      kept,
      failed,
      namespace,
      uid: kept.uid,
      name: `${kept.name} (${failed ? 'failed, ' : ''}deleted ${fullTime(kept.deleted_at)})`, // a name can be reused
      containerNames: [...new Set(kept.logs.map((log) => log.container))],
      defaultContainer: (failure || kept.logs[0]).container,
      runs: {},
    }
  })
  const unanswered = Object.keys(found.unanswered)
  const notes = [
    unanswered.length > 0 && `The list may be incomplete, because these nodes did not answer: ${unanswered.join(', ')}.`,
    found.omitted > 0 && `The list leaves out ${plural(found.omitted, 'older pod')}.`,
    ...found.notes.map((note) => `Note: ${note}.`),
  ]
  return { pods, notes: notes.filter(Boolean) }
}

// The kept log of a container, as `steer logs` chooses it.
export function keptLog({ pod, container }, previous) {
  const logs = pod.kept.logs.filter((log) => log.container === container)
  return previous || !(logs[0].size || logs[0].failed) ? logs.at(-1) : logs[0]
}

export async function readKept(source, previous) {
  const { namespace, kept } = source.pod
  const log = keptLog(source, previous)
  const query = { namespace, pod: kept.name, uid: kept.uid, node: kept.node, container: log.container, previous: log.previous }
  return (await call('deleted-log', query)).text
}
