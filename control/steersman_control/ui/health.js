// The health of the objects, as the member judges it (control/steersman_control/insight/health). The dashboard has no rules of its own.
// A level is 'ok', 'new' (in progress), 'warn', 'bad' or 'done' (completed or stopped).

export const RANK = { bad: 0, warn: 1, new: 2, ok: 3, done: 4 }
const SEVERITIES = { critical: 'bad', warning: 'warn', info: 'new' }
const STATES = { wrong: 'bad', waiting: 'new', unknown: 'warn', fine: 'ok', gone: 'done' }
const IDLE_REASONS = ['Completed', 'Stopped', 'Asleep', 'Unused']

export const worst = (levels) => levels.reduce((worstLevel, level) => (RANK[level] < RANK[worstLevel] ? level : worstLevel), 'done')

// The level of an object's health, or of an answer of `steer why`.
export function levelOf({ state, reason, severity }) {
  if (state === 'fine' && IDLE_REASONS.includes(reason)) return 'done'
  if (state === 'fine' && reason === 'FailoverCopyBehind') return 'warn'
  if (state === 'fine' && reason) return 'ok'
  return SEVERITIES[severity] || STATES[state] || 'new'
}

const kindOf = ({ apiVersion, kind }) => `${apiVersion.includes('/') ? apiVersion.split('/')[0] : ''}/${kind}`
const keyOf = (object) => `${kindOf(object)}/${object.namespace || ''}/${object.name}`

export class Health {
  symptoms = '' // changes when an object gets or loses a problem
  #revision = 0
  #kinds = null // the kinds that have a health; null until the first report
  #results = new Map() // only for objects that are not plainly healthy
  #diagnoses = new Map()
  #expire = () => {}

  // Take the member's report. See control/steersman_control/insight/healthreport.py.
  report({ revision, kinds, objects }) {
    this.#revision = revision
    this.#kinds = new Set(kinds.map(kindOf))
    this.#results = new Map(objects.map((object) => [keyOf(object), object]))
    const troubled = objects.filter(({ kind, state }) => kind !== 'Pod' && state !== 'fine')
    const hasWrongPod = objects.some(({ kind, state }) => kind === 'Pod' && state === 'wrong')
    this.symptoms = `${troubled.map((object) => keyOf(object) + object.state)} ${hasWrongPod}`
  }

  // Take the problems and their effects, where `steer why` has found more than the objects show.
  diagnose(problems) {
    const answers = problems.flatMap((problem) => [problem, ...(problem.problems || [])])
    const diagnosed = answers.filter(({ reason, object }) => reason === 'Diagnosed' && object?.apiVersion)
    this.#diagnoses = new Map(diagnosed.map((answer) => [keyOf(answer.object), answer]))
  }

  // An object's { level, message }. A kind without a health has no level. `addedAt` is the revision of a new object.
  of(object) {
    if (this.#kinds && !this.#kinds.has(kindOf(object))) return {}
    const key = keyOf(object)
    const result = this.#results.get(key)
    const isJudged = this.#kinds && !(object.addedAt > this.#revision)
    const level = result ? levelOf(result) : isJudged ? 'ok' : 'new'
    const diagnosis = this.#diagnoses.get(key)
    if (diagnosis && RANK[levelOf(diagnosis)] < RANK[level]) return { level: levelOf(diagnosis), message: diagnosis.cause }
    return { level, message: result?.message || '', isAsleep: result?.reason === 'Asleep' }
  }

  // Say that an object has changed since the last report.
  expire() {
    this.#expire()
  }

  nextExpiry() {
    return new Promise((done) => {
      this.#expire = done
    })
  }
}
