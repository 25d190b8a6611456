"""Which program plays which scenario, and which of them plain `./check` leaves to `./check --all`."""

from pathlib import Path

# `steer` plays these too.
WITH_STEER = (
    "create-configmaps",
    "create-others",
    "create-rbac",
    "create-secrets",
    "create-services",
    "create-workloads",
    "debugging",
    "delete",
    "edit",
    "errors",
    "explain",
    "expose",
    "get",
    "get-all",
    "get-selecting",
    "label-annotate",
    "logs",
    "nodes",
    "patch",
    "replace",
    "rollout",
    "run",
    "set",
    "statefulsets-daemonsets",
    "top",
    "wait",
)
# Discovery one group at a time, OpenAPI 2, validation and three-way patches on the client's side, older API versions.
WITH_OLDEST_KUBECTL = ("api", "apply", "apply-prune", "create-others", "explain", "get-watch")
# A sample of the scenarios in kinds/. tests/integration/conformance covers every kind.
SAMPLED_KINDS = ("customresource", "service", "workloads")
# A sample of the scenarios that steer plays.
ALWAYS_WITH_BOTH = ("debugging", "explain", "get", "patch", "top")


# A sample of WITH_OLDEST_KUBECTL.
ALWAYS_WITH_OLDEST = ("apply", "get-watch")
# Tests without a lab cover these commands of steer too.
SLOW_WITH_STEER = (
    "create-configmaps",
    "create-others",
    "create-rbac",
    "create-secrets",
    "create-services",
    "create-workloads",
    "label-annotate",
    "statefulsets-daemonsets",
)


def is_slow_with_kubectl(scenario: Path, *, is_newest: bool) -> bool:
    if not is_newest and scenario.stem not in ALWAYS_WITH_OLDEST:
        return True
    if scenario.parent.name == "kinds":
        return scenario.stem not in SAMPLED_KINDS
    return scenario.stem in WITH_STEER and scenario.stem not in ALWAYS_WITH_BOTH
