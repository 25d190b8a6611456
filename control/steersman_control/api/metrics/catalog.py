"""Discovery for the custom and external metrics APIs.

Every user may read discovery, and clients read all of it before many commands. So the shared documents list only the
operator's rules and `ALWAYS_LISTED`, and never wait for Prometheus. The list of one version also has the metrics that
need no rule, from the namespaces in which the caller may read all metrics.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from steersman.document import Document
from steersman.errors import ApiError
from steersman_control.api.authorization import Access
from steersman_control.api.context import ApiContext
from steersman_control.autoscale.adapters import CUSTOM, EXTERNAL, VERSIONS
from steersman_control.autoscale.prometheus.source import Prometheus
from steersman_control.autoscale.steps import StepError
from steersman_control.ca.identity import Caller

ALWAYS_LISTED: Final = "up"  # every Prometheus has this series, and clients take an empty group for a broken server
LISTING_TIMEOUT_S: Final = 5.0
# The resources whose metrics are listed, with the labels of their series. Those of other resources work unlisted.
LISTED: Final = {
    "ingresses.networking.k8s.io": ("ingress",),
    "namespaces": ("namespace",),
    "pods": ("pod",),
    "services": ("service", "pod"),
}
PATHS: Final = {f"/apis/{group}/{version}": (group, version) for group in VERSIONS for version in VERSIONS[group]}


class Listing(NamedTuple):
    """An APIResourceList, and a warning if it is incomplete."""

    document: Document
    warnings: Sequence[str]


class Catalog:
    """Lists the available metrics as APIResources."""

    def __init__(self, context: ApiContext, prometheus: Prometheus) -> None:
        self._context = context
        self._prometheus = prometheus

    def kinds(self) -> Mapping[tuple[str, str], list[Document]]:
        """Return the metrics that every user may know of, by group and version."""
        if not self._prometheus.is_connected():
            return {}
        return {(group, version): self._resources(group, ()) for group, version in PATHS.values()}

    async def listing(self, path: str, caller: Caller) -> Listing | None:
        """Return a caller's list for the path of a served version, or None for any other path."""
        group, version = PATHS.get(path.rstrip("/"), ("", ""))
        if not group or not self._prometheus.is_connected():
            return None
        names: Collection[str] = ()
        warnings = []
        # An error would fail commands such as `helm install`, which need no metrics.
        try:
            async with asyncio.timeout(LISTING_TIMEOUT_S):
                names = await self._without_rule(group, self._readable(group, caller))
        except (StepError, TimeoutError) as error:
            warnings.append(f"the list of metrics is incomplete: {str(error) or 'Prometheus did not answer in time'}")
        document = {
            "kind": "APIResourceList",
            "apiVersion": "v1",
            "groupVersion": f"{group}/{version}",
            "resources": self._resources(group, names),
        }
        return Listing(document, warnings)

    def _readable(self, group: str, caller: Caller) -> list[str] | None:
        """Return the namespaces in which a caller may read all of a group's metrics, or None for all namespaces."""

        def may_read(namespace: str) -> bool:
            return self._context.authorizer.refusal(caller, Access("get", group, "*", namespace)) is None

        if may_read(""):
            return None
        namespaces = (document["metadata"]["name"] for document in self._context.objects("Namespace", ""))
        return [namespace for namespace in namespaces if may_read(namespace)]

    async def _without_rule(self, group: str, namespaces: Collection[str] | None) -> Collection[str]:
        if namespaces is not None and not namespaces:
            return ()
        if group == EXTERNAL:
            return await self._prometheus.available(namespaces, "namespace")
        by_label: dict[str, set[str]] = {}
        names = set()
        for resource, labels in LISTED.items():
            for label in labels:
                if label not in by_label:
                    by_label[label] = await self._prometheus.available(namespaces, label)
                names |= {f"{resource}/{metric}" for metric in by_label[label]}
        return names

    def _resources(self, group: str, without_rule: Iterable[str]) -> list[Document]:
        rules = self._prometheus.configuration
        names = set(without_rule)
        if group == CUSTOM:
            names.add(f"pods/{ALWAYS_LISTED}")
            names.update(f"{rule.resource}/{rule.name}" for rule in (rules.custom if rules else ()))
            return [_resource(name, "MetricValueList", self._is_namespaced(name)) for name in sorted(names)]
        names.add(ALWAYS_LISTED)
        names.update(rule.name for rule in (rules.external if rules else ()))
        return [_resource(name, "ExternalMetricValueList", True) for name in sorted(names)]

    def _is_namespaced(self, name: str) -> bool:
        """Return whether RESOURCE/METRIC is namespaced. A custom kind that does not exist yet counts as namespaced."""
        try:
            return self._context.registry.find(name=name.partition("/")[0]).namespaced
        except ApiError:
            return True


def _resource(name: str, kind: str, namespaced: bool) -> Document:
    return {"name": name, "singularName": "", "namespaced": namespaced, "kind": kind, "verbs": ["get"]}
