// Numbers, sizes and times as people read them.

const SUFFIXES = {
  n: 1e-9,
  u: 1e-6,
  m: 1e-3,
  k: 1e3,
  M: 1e6,
  G: 1e9,
  T: 1e12,
  P: 1e15,
  Ki: 2 ** 10,
  Mi: 2 ** 20,
  Gi: 2 ** 30,
  Ti: 2 ** 40,
  Pi: 2 ** 50,
  Ei: 2 ** 60,
}

// A quantity as Kubernetes writes it: "250m" is 0.25.
export function quantity(text) {
  const match = /^([\d.eE+-]+?)([numkMGTP]|[KMGTPE]i)?$/.exec(String(text ?? 0))
  return match ? Number(match[1]) * (SUFFIXES[match[2]] ?? 1) : 0
}

export const cores = (value) =>
  value >= 9.95
    ? value.toFixed(0)
    : value >= 0.995
      ? value.toFixed(1).replace(/\.0$/, '')
      : value
        ? `${Math.ceil(value * 1000 - 1e-6)}m`
        : '0'

// Three significant digits: 0.025, 12.5, 1.2K.
export const number = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 }).format

export function bytes(value) {
  const units = ['B', 'Ki', 'Mi', 'Gi', 'Ti', 'Pi']
  let unit = 0
  while (value >= 1000 && unit < units.length - 1) {
    value /= 1024
    unit += 1
  }
  return `${value >= 10 || unit === 0 ? Math.round(value) : value.toFixed(1).replace(/\.0$/, '')} ${units[unit]}`
}

// Format a duration in a single unit, so that the displayed text changes rarely.
export function span(ms) {
  const s = Math.max(0, Math.floor(ms / 1000))
  if (s < 120) return `${s}s`
  if (s < 180 * 60) return `${Math.floor(s / 60)}m`
  return s < 48 * 3600 ? `${Math.floor(s / 3600)}h` : `${Math.floor(s / 86400)}d`
}

export const decodeBase64 = (text) => Uint8Array.from(atob(text || ''), (character) => character.charCodeAt(0))

export const clockTime = (time) => new Date(time).toLocaleTimeString(undefined, { hourCycle: 'h23' })

export const fullTime = (time) => new Date(time).toLocaleString(undefined, { hourCycle: 'h23' })

export const plural = (count, noun) =>
  `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : noun.endsWith('s') ? 'es' : 's'}`
