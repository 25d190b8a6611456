"""Which program plays which scenario, and which of them plain `./check` leaves to the release."""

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
# Plain `./check` plays only these. tests/integration/conformance covers the kinds, and tests/sim/cli more of steer.
SAMPLE_WITH_KUBECTL = ("apply-serverside", "copying", "customresource", "escalation", "get", "pods", "rbac")
SAMPLE_WITH_STEER = ("edit", "get-all", "logs", "patch")
