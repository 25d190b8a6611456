"""Controllers: functions from a view of the cluster to intents, run by the leader.

Each module holds one kind's `View` and the pure `reconcile(view, now) -> Result`, which decides, and a small class that
says what to look at and when to look again (`framework/controller.py`). `manager.py` lists and starts all controllers,
with one shared cache for each kind. `framework/runtime.py` runs a controller: it keeps the work queue, executes the
intents in batches, and reconciles only when the caches show the previous round's writes.
"""
