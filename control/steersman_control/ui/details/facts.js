// The building blocks of detail pages: lists of named facts, links to related objects, and a tree for any value.

import { html } from '../vendor/htm-preact.js'
import { Name } from '../parts.js'

const isEmpty = (value) => value === undefined || value === null || value === '' || value === false || value.length === 0

// facts: { name: value }. Empty values are left out, and a list gets a line for each item.
export const Facts = ({ facts }) =>
  html`<dl class="facts">
    ${Object.entries(facts)
      .filter(([, value]) => !isEmpty(value))
      .map(
        ([name, value]) => html`<div key=${name}>
          <dt>${name}</dt>
          <dd>${Array.isArray(value) ? value.map((item) => html`<div>${item}</div>`) : value}</dd>
        </div>`,
      )}
  </dl>`

export const link = (kind, name, namespace = '', apiVersion = undefined) =>
  name && html`<${Name} object=${{ kind, name, namespace, apiVersion }} plain />`

// The kind, followed by a link.
export const reference = (kind, name, ...place) =>
  name && html`<span><span class="faint">${kind}</span> ${link(kind, name, ...place)}</span>`

export const code = (text) => text && html`<code>${text}</code>`

export const pairs = (mapping, separator = '=') =>
  Object.entries(mapping || {})
    .map(([key, value]) => `${key}${separator}${value}`)
    .join(', ')

export const selectorText = (selector) =>
  [
    pairs(selector?.matchLabels),
    ...(selector?.matchExpressions || []).map(
      ({ key, operator, values }) => `${key} ${operator}${values ? ` (${values.join(', ')})` : ''}`,
    ),
  ]
    .filter(Boolean)
    .join(', ')

export function Tree({ value }) {
  if (value === null || typeof value !== 'object') return String(value)
  const entries = Object.entries(value)
  if (!entries.length) return html`<span class="faint">empty</span>`
  if (Array.isArray(value) && value.every((item) => typeof item !== 'object'))
    return value.map((item) => item || JSON.stringify(item)).join(', ')
  return html`<ul class=${Array.isArray(value) ? 'tree items' : 'tree'}>
    ${entries.map(([key, inner]) => html`<li>${!Array.isArray(value) && html`<span class="faint">${key}: </span>`}<${Tree} value=${inner} /></li>`)}
  </ul>`
}
