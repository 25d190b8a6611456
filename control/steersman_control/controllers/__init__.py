"""Controllers: functions from a view of the cluster to intents (planned API writes), run by the leader.

Each controller's module has a `View`, a pure `reconcile(view, now) -> Result`, and a small class that watches caches and
builds the view (`framework/controller.py`). `manager.py` lists and starts all controllers, with one shared cache for each
kind. `framework/runtime.py` runs a controller: it keeps the work queue, executes the intents in batches, and reconciles
only when the caches show the previous round's writes.
"""
