"""Controllers: functions from a view of the cluster to intents, run by the leader.

Each module holds one kind's `View` and the pure `reconcile(view, now) -> Result`, which decides, and a small class that
says what to look at and when to look again (`controller.py`). `manager.py` names them all and starts them, with one
cache for each kind between them. `runtime.py` runs any of them: it keeps the work queue, executes the intents in
batches, and never lets a decision be made on a cache that does not show the previous decision's writes yet.
"""
