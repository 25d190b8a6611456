"""Expands `$(NAME)` in the commands of exec probes. Pure.

The kubelet uses only the pod's spec for this: a variable's `value` counts as written, one with `valueFrom` is empty, and
`envFrom` is ignored. So the probes of an adopted container need no record of its start. Hooks are not expanded.

Source: ExpandContainerCommandOnlyStatic in k8s.io/kubernetes/pkg/kubelet/container.
"""

from __future__ import annotations

from msgspec.structs import replace

from steersman.types.core import Container, Probe
from steersman_common.kubelet.environment import Budget, expand
from steersman_common.kubelet.sources import ConfigError


def with_expanded_probes(container: Container) -> Container:
    """Return the container with the references in its probes' commands replaced."""
    values = {variable.name: variable.value for variable in container.env}

    def expanded(probe: Probe | None) -> Probe | None:
        if probe is None or probe.exec is None:
            return probe
        budget = Budget()
        try:
            command = tuple(expand(word, values, budget) for word in probe.exec.command)
        except ConfigError:  # Linux could not run a command of this size
            return probe
        return replace(probe, exec=replace(probe.exec, command=command))

    return replace(
        container,
        startup_probe=expanded(container.startup_probe),
        readiness_probe=expanded(container.readiness_probe),
        liveness_probe=expanded(container.liveness_probe),
    )
