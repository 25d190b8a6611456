// JSON as the YAML that people write: text that YAML might take for something else is quoted, lines stay lines.

const PLAIN = /^[A-Za-z/_][^\x00-\x1f\x7f-\x9f"'#{}[\],&*!|>%@`\u2028\u2029\ufeff]*$/
const MEANT = /^(true|false|yes|no|on|off|y|n|null|~)$/i
const LITERAL = /^[^\s\x00-\x1f][^\x00-\x08\x0b-\x1f\x7f-\x9f\u2028\u2029\ufeff]*\n/

const isPlain = (text) => PLAIN.test(text) && !MEANT.test(text) && !/: |:$| $/.test(text)

// What stands behind a key or a dash, and the lines below that belong to it.
function value(one, inner) {
  if (one === null || typeof one !== 'object') {
    if (typeof one !== 'string' || isPlain(one)) return [String(one), []]
    if (!LITERAL.test(one) || /[^\S\n](\n|$)/.test(one)) return [JSON.stringify(one), []]
    const chomp = !one.endsWith('\n') ? '-' : one.endsWith('\n\n') ? '+' : ''
    const text = one.replace(/\n$/, '').split('\n')
    return [`|${chomp}`, text.map((line) => [line && inner, null, line])]
  }
  if (!Object.keys(one).length) return [Array.isArray(one) ? '[]' : '{}', []]
  return ['', null]
}

// Lines of [before, key, after].
export function lines(object, indent = '') {
  return Object.entries(object).flatMap(([name, one]) => {
    const inner = `${indent}  `
    const [said, below] = value(one, inner)
    const key = isPlain(name) ? name : JSON.stringify(name)
    return [[indent, key, said ? `: ${said}` : ':'], ...(below || (Array.isArray(one) ? items(one, indent) : lines(one, inner)))]
  })
}

function items(list, indent) {
  return list.flatMap((one) => {
    const inner = `${indent}  `
    const [said, below] = value(one, inner)
    if (below) return [[`${indent}- `, null, said], ...below]
    const [[before, ...first], ...rest] = Array.isArray(one) ? items(one, inner) : lines(one, inner)
    return [[`${indent}- ${before.slice(inner.length)}`, ...first], ...rest]
  })
}

export const text = (object) =>
  lines(object)
    .map(([before, key, after]) => `${before}${key ?? ''}${after}\n`)
    .join('')
