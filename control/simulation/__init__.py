"""Simulated clusters on a virtual clock: the real admission, controllers and scheduler over an in-memory store, with
simulated nodes.

`cluster` is such a cluster, `nodes` its agents, `loop` an event loop in which waiting takes no time. `process` runs one
on a copy of a real cluster's state, for `steer whatif` (`control.api.simulations` starts it); `forecast` reports the
outcome. `undo` tries the plan of an undo. The tests in `tests/sim/controllers` use the same cluster.

Not simulated: webhooks (they are taken to allow everything), storage drivers, images that cannot be pulled for the
first time, and what only the clock brings: CronJobs, expiry of events and of finished Jobs.
"""
