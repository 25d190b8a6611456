"""Simulated clusters: the real admission, controllers and scheduler, with simulated time and nodes.

`cluster` assembles such a cluster from `nodes` and an in-memory store, and `loop` is its event loop. `process` runs it
on a copy of a real cluster's state for `steer whatif`, and is started by `steersman_control.api.simulations`. `forecast` reports
the outcome, and `undo` tries the plan of an undo. `embedded` runs users' controllers in their tests. `kubelets` runs the
simulated `pods`, also for `steersman_control.testcluster`.

Webhooks are assumed to allow everything, and new images to be pullable. Storage drivers, CronJobs, and the expiry of
events and finished Jobs are not simulated.
"""
