import pytest

from steersman.types.core import Container
from steersman_common.kubelet.probecommands import with_expanded_probes

ENV = [
    {"name": "PORT", "value": "5432"},
    {"name": "URL", "value": "db:$(PORT)"},
    {"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
]


@pytest.mark.parametrize("probe", ["startup", "readiness", "liveness"])
@pytest.mark.parametrize(
    ("word", "expected"),
    [
        ("-p=$(PORT)", "-p=5432"),
        ("$(URL)", "db:$(PORT)"),
        ("$(IP)", ""),
        ("$(hostname)", "$(hostname)"),
        ("$$(PORT)", "$(PORT)"),
    ],
)
def test_probes_get_the_values_that_the_spec_states(probe: str, word: str, expected: str) -> None:
    action = {"exec": {"command": [word]}}
    container = Container.from_dict(
        {"name": "main", "env": ENV, f"{probe}Probe": action, "lifecycle": {"preStop": action}}
    )
    resolved = with_expanded_probes(container)
    assert getattr(resolved, f"{probe}_probe").exec.command == (expected,)
    assert resolved.lifecycle == container.lifecycle
