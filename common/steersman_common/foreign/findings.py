"""The projects that Steersman replaces, and the possible outcomes for their settings."""

from __future__ import annotations

from typing import Final, NamedTuple

TRAEFIK, METALLB, SERVICELB, COREDNS = "Traefik", "MetalLB", "ServiceLB", "CoreDNS"
LOCAL_PATH, FLANNEL, HELM_CONTROLLER, K3S = "local-path-provisioner", "Flannel", "helm-controller", "k3s"
OTHER_CONTROLLERS: Final = "another Ingress controller"

WORKS: Final = "works"
DIFFERENT: Final = "different"  # the setting works, but a detail changes
IGNORED: Final = "ignored"  # the object works without the setting
BROKEN: Final = "broken"  # the object cannot do its job
CLOSED: Final = "closed"  # the setting may restrict access, so requests are rejected


class Finding(NamedTuple):
    """The outcome for one setting.

    Attributes:
        key: the annotation, label, class or kind, as the manifest spells it.
    """

    project: str
    effect: str
    key: str
    problem: str
    remedy: str = ""

    @property
    def message(self) -> str:
        return f"{self.problem}: {self.remedy}" if self.remedy else self.problem
