// Orders rows by the values of a column. The server's tables have only text, so a column of durations or of quantities is
// recognized by its values. Rows without a value come last in both directions.

import { quantity } from './format.js'

const SECONDS = { s: 1, m: 60, h: 3600, d: 86400, y: 365 * 86400 }
const DURATION = /^(\d+[smhdy])+$/
const QUANTITY = /^-?\d+(\.\d+)?([numkMGTP]|[KMGTPE]i)?$/

// Numbers within a text count by their value: web-2 comes before web-10.
export const compareText = new Intl.Collator(undefined, { numeric: true }).compare

export const isKnown = (value) => value !== null && value !== undefined && value !== '' && !Number.isNaN(value)

function seconds(duration) {
  let sum = 0
  for (const [, count, unit] of duration.matchAll(/(\d+)(\D)/g)) sum += count * SECONDS[unit]
  return sum
}

// The function that turns each of the values into a number, or null if they are text.
function numberReader(values) {
  if (values.every((value) => typeof value === 'number')) return Number
  if (values.every((value) => DURATION.test(value))) return seconds
  if (values.every((value) => QUANTITY.test(value))) return quantity
  return null
}

// Rows with equal values keep their order.
export function sorted(rows, valueOf, isDescending) {
  const entries = rows.map((row) => ({ row, value: valueOf(row) }))
  const known = entries.filter(({ value }) => isKnown(value))
  const unknown = entries.filter(({ value }) => !isKnown(value))
  const toNumber = numberReader(known.map(({ value }) => value))
  if (toNumber) for (const entry of known) entry.value = toNumber(entry.value)
  const compare = toNumber ? (a, b) => a - b : compareText
  const direction = isDescending ? -1 : 1
  known.sort((a, b) => direction * compare(a.value, b.value))
  return [...known, ...unknown].map(({ row }) => row)
}
