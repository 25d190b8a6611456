"""Write a controller as one function, and run it on your machine, in a pod, or in a test.

    @controller("label-teams", ConfigMap)
    def label_teams(config_map: ConfigMap, context: Context) -> None:
        config_map.metadata.labels.setdefault("team", "unassigned")

    run(label_teams)

To test a controller, pass it to `steersman.testing.simulated_cluster`.

A controller caches every object of its kinds in the watched namespaces, and makes one request for each write.

Several objects are reconciled at once, but never the same object twice. A function's own changes to the status do not
call it again. A failed call is retried with a delay that grows to one minute. Meanwhile, a custom resource with a
status has the error in its condition `NAME/Reconciled`.

A standby replica takes over within 2 seconds of a shutdown, and about 15 seconds after a crash. A Lease cannot fence
external systems: if a process is frozen during a call, that call can briefly continue after another replica has taken
over.
"""

from steersman.controller._context import Context
from steersman.controller._definition import Controller, controller
from steersman.controller._manifests import manifests
from steersman.controller._process import run

__all__ = ["Context", "Controller", "controller", "manifests", "run"]
