// Chooses the rows of a long table that are rendered, so that it stays fast with ten thousand rows. Text wraps, so rows
// differ in height. A row is measured when it is rendered, and until then counts with the least height.

import { useLayoutEffect, useRef, useState } from './vendor/htm-preact.js'

const MAX_WHOLE = 200 // rows up to which all are rendered
const LEAST_HEIGHT = 36 // px of a row, as tables.css has it
const STEP = 200 // px of scrolling between renders
const OVERSCAN = 600 // px above and below the rows in sight

const places = new Map()

// `keys` identify the rows, whose elements have `data-index`. Returns:
// - `box`, a ref for the element that scrolls, and its handler `onScroll`;
// - the range of rows to render, from `first` to before `last`, and the px that stand for those `above` and `below`;
// - `focus`, which scrolls to the row with an index and focuses it.
// A table with a `name` comes back at the position at which it was left.
export function useViewport(keys, name) {
  const box = useRef()
  const [place] = useState(() => places.get(name) || { scrollTop: 0, heights: new Map() })
  const { heights } = place
  const [top, setTop] = useState(place.scrollTop)
  const [focused, setFocused] = useState(null)
  const isPartial = keys.length > MAX_WHOLE

  const offsets = [0] // of each row, and of the end
  for (const key of keys) offsets.push(offsets.at(-1) + (heights.get(key) ?? LEAST_HEIGHT))
  const total = offsets.at(-1)
  const start = Math.min(top, total - innerHeight) // a filter can shorten a list that is scrolled down
  const rowAt = (position) => Math.max(0, offsets.findLastIndex((offset) => offset <= position))
  const first = isPartial ? rowAt(start - OVERSCAN) : 0
  const last = isPartial ? Math.min(keys.length, rowAt(start + innerHeight + OVERSCAN) + 1) : keys.length

  useLayoutEffect(() => {
    box.current.scrollTop = place.scrollTop
    if (name) places.set(name, place)
  }, [])
  useLayoutEffect(() => {
    if (!isPartial) return
    for (const row of box.current.querySelectorAll('[data-index]')) heights.set(keys[row.dataset.index], row.offsetHeight)
  })
  useLayoutEffect(() => {
    if (focused) box.current.querySelector(`[data-index="${focused.index}"] :is(a, button:not(.open))`)?.focus()
  }, [focused])

  const onScroll = () => {
    place.scrollTop = box.current.scrollTop
    if (isPartial) setTop(Math.floor(place.scrollTop / STEP) * STEP)
  }
  const focus = (index) => {
    if (index < first || index >= last) setTop(offsets[index])
    setFocused({ index })
  }
  return { box, onScroll, isPartial, first, last, above: offsets[first], below: total - offsets[last], focus }
}
