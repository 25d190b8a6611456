"""Stage 1: the examiners, by subject. `examiners.py` says which of them look at each kind.

Of the rules for things that run badly, `memory-stall`, `node-memory-stall`, `conntrack-full`, `data-outside-claim` and
`flapping-readiness` are warnings, and so is `cpu-throttled` for a container that declares a port. The others are notes.
A value that is encoded twice, or a PEM key with escaped line breaks, is reported only if a container exits with a
matching error.
"""
