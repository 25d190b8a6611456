// Formats JSON as YAML. Ambiguous strings are quoted, and multi-line strings become literal blocks.

const PLAIN = /^[A-Za-z/_][^\x00-\x1f\x7f-\x9f"'#{}[\],&*!|>%@`\u2028\u2029\ufeff\ufffe\uffff]*$/
const KEYWORDS = /^(true|false|yes|no|on|off|y|n|null|~)$/i
const LITERAL = /^\S[^\n]*\n/
const NOT_LITERAL = /[^\S\n](\n|$)|[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]/
const UNPRINTABLE = /[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]/g

const isPlain = (text) => PLAIN.test(text) && !KEYWORDS.test(text) && !/: |:$| $/.test(text)

// JSON leaves some characters as they are that YAML forbids, or reads as line breaks.
const quoted = (text) =>
  JSON.stringify(text).replace(UNPRINTABLE, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`)

// Returns the text after a key or a dash, and the lines below it (null for a non-empty mapping or list).
function formatValue(value, inner) {
  if (value === null || typeof value !== 'object') {
    if (typeof value !== 'string' || isPlain(value)) return [String(value), []]
    if (!LITERAL.test(value) || NOT_LITERAL.test(value)) return [quoted(value), []]
    const chomp = !value.endsWith('\n') ? '-' : value.endsWith('\n\n') ? '+' : ''
    const text = value.replace(/\n$/, '').split('\n')
    return [`|${chomp}`, text.map((line) => [line && inner, null, line])]
  }
  if (!Object.keys(value).length) return [Array.isArray(value) ? '[]' : '{}', []]
  return ['', null]
}

// Lines of [before, key, after].
export function lines(object, indent = '') {
  return Object.entries(object).flatMap(([name, value]) => {
    const inner = `${indent}  `
    const [inline, below] = formatValue(value, inner)
    const key = isPlain(name) ? name : quoted(name)
    return [[indent, key, inline ? `: ${inline}` : ':'], ...(below || (Array.isArray(value) ? items(value, indent) : lines(value, inner)))]
  })
}

function items(list, indent) {
  return list.flatMap((value) => {
    const inner = `${indent}  `
    const [inline, below] = formatValue(value, inner)
    if (below) return [[`${indent}- `, null, inline], ...below]
    const [[before, ...first], ...rest] = Array.isArray(value) ? items(value, inner) : lines(value, inner)
    return [[`${indent}- ${before.slice(inner.length)}`, ...first], ...rest]
  })
}

export const text = (object) =>
  lines(object)
    .map(([before, key, after]) => `${before}${key ?? ''}${after}\n`)
    .join('')
