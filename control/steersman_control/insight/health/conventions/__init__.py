"""Judges an object of any kind by the conventions that controllers follow in a status. There is no rule for a product.

words         what the words of a condition's type, a reason or a phase mean
conditions    conditions of either polarity
fields        phases, nested health, error fields and counts of replicas
runs          which resources are runs of the same task
status        weighs these signs

The conventions:

- A condition that should be true, such as `Ready`, `Available` or `Synced`, is `wrong` if it is `False` for a minute,
  or for ten with a reason such as `Creating`. With a reason such as `InvalidSpec`, it is `wrong` at once. Before that,
  or while it is `Unknown`, it is `waiting`.
- A condition that should be false, such as `Degraded` or `SyncError`, is `wrong` if it is `True`, unless its type ends
  in `Warning`. With a reason such as `Creating`, it is `waiting` for ten minutes.
- A field whose name ends in `phase`, `state`, `status` or `health` is `wrong` for `Failed`, `Error`, `Degraded`, `red`
  and the like, and `waiting` for `Pending`, `Progressing` and the like.
- `error`, `errorMessage` and `failureMessage` are `wrong` unless they are empty.
- Counts such as `readyReplicas`, or a flag such as `ready`, are `waiting` while too low or false, and `wrong` ten
  minutes after the last change.

`Ready=True` outweighs unknown words, but not a failing condition, phase or `health`. Beside the failure of a part, such
as a nested error, it gives `unknown`. Unless a failure is reported, `spec.suspend`, `spec.paused`, 0 replicas in the
spec and phases such as `Hibernated` give `Stopped`. A failure ends when a later resource with the same spec or schedule
completes. For a kind with a status subresource, a missing status is `unknown`, and so is an `observedGeneration` that
is still behind after a minute.
"""

from steersman_control.insight.health.conventions.status import decisive_sign, is_in_progress, of_resource, of_sign

__all__ = ["decisive_sign", "is_in_progress", "of_resource", "of_sign"]
