"""Write a controller as one function, and run it on your machine, in a pod, or in a test.

    @controller("label-teams", ConfigMap)
    def label_teams(config_map: ConfigMap, context: Context) -> None:
        config_map.metadata.labels.setdefault("team", "unassigned")

    run(label_teams)

To test a controller, pass it to `steersman.testing.simulated_cluster`.

A controller caches every object of its kinds in the watched namespaces, and makes one request for each write.
"""

from steersman.controller._context import Context
from steersman.controller._definition import Controller, controller
from steersman.controller._manifests import manifests
from steersman.controller._process import run

__all__ = ["Context", "Controller", "controller", "manifests", "run"]
