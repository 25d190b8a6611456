"""Renders a chart, and arranges the result as `helm template` prints it.

The library's dry run returns no hooks, and its renderer returns unsorted files. The dry run therefore only checks the
chart. All output comes from one run of the renderer, so a generated password or certificate is the same in hooks and in
other objects.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

from steersman_cli.packages.charts import ChartError, Values
from steersman_cli.packages.library import _library
from steersman_common.wellknown import HELM_HOOK

# Helm installs kinds in this order, and then all other kinds alphabetically.
INSTALL_ORDER = """
    PriorityClass Namespace NetworkPolicy ResourceQuota LimitRange PodSecurityPolicy PodDisruptionBudget ServiceAccount
    Secret SecretList ConfigMap StorageClass PersistentVolume PersistentVolumeClaim CustomResourceDefinition ClusterRole
    ClusterRoleList ClusterRoleBinding ClusterRoleBindingList Role RoleList RoleBinding RoleBindingList Service
    DaemonSet Pod ReplicationController ReplicaSet Deployment HorizontalPodAutoscaler StatefulSet Job CronJob
    IngressClass Ingress APIService MutatingWebhookConfiguration ValidatingWebhookConfiguration
""".split()  # noqa: SIM905
TEST_EVENTS = frozenset({"test", "test-success"})
HOOK_EVENTS = TEST_EVENTS | {
    f"{time}-{action}" for time in ("pre", "post") for action in ("install", "upgrade", "rollback", "delete")
}
_SEPARATOR = re.compile(r"(?:\A|\s{0,1000}\n)---\s*", re.ASCII)


@dataclass(frozen=True, slots=True)
class Manifest:
    """One YAML document of a rendered chart.

    Attributes:
        source: the path of its template, which starts with the chart's name.
        events: the events that it is a hook for.
    """

    source: str
    text: str
    kind: str = ""
    events: frozenset[str] = frozenset()

    def __str__(self) -> str:
        return f"---\n# Source: {self.source}\n{self.text}\n"


def render(chart: Path, values: Values, options: Mapping[str, Any], *, include_crds: bool) -> list[Manifest]:
    """The chart's manifests, followed by its hooks. `options` are the renderer's. Raises ChartError."""
    encoded = json.dumps(values)
    checks = {key: options[key] for key in ("kube_version", "api_versions", "enable_dns")} | {"dry_run": "client"}
    with _library.errors() as library:
        with library.Config(namespace=options["namespace"], storage_driver="memory") as config:
            _library.call("helm_install", config, 0, 0, str(chart), options["name"], encoded, options=checks)
        with library.Chart.load(chart) as loaded:
            files = json.loads(_library.call("helm_render", loaded, encoded, options=options))
            crds = [Manifest(crd["filename"], crd["data"]) for crd in loaded.crds] if include_crds else []
        manifests = [
            _manifest(library, source, text)
            for source in sorted(files)
            if not source.endswith("NOTES.txt") and not source.rpartition("/")[2].startswith("_")
            for text in _documents(files[source])
        ]
    return crds + sorted((manifest for manifest in manifests if manifest.events <= HOOK_EVENTS), key=_position)


def _documents(text: str) -> list[str]:
    return [document.lstrip() for document in _SEPARATOR.split(text.lstrip()) if document.strip()]


def _manifest(library: Any, source: str, text: str) -> Manifest:
    document = library.values_from_yaml(text) or {}
    annotations = (document.get("metadata") or {}).get("annotations") or {}
    events = str(annotations[HELM_HOOK]).lower().split(",") if HELM_HOOK in annotations else ()
    return Manifest(source, text, str(document.get("kind") or ""), frozenset(event.strip() for event in events))


def _position(manifest: Manifest) -> tuple[bool, int, str]:
    rank = INSTALL_ORDER.index(manifest.kind) if manifest.kind in INSTALL_ORDER else len(INSTALL_ORDER)
    return bool(manifest.events), rank, manifest.kind


def as_text(manifests: Sequence[Manifest]) -> str:
    """The manifests as one YAML stream."""
    objects = "".join(str(manifest) for manifest in manifests if not manifest.events)
    return objects.strip() + "\n" + "".join(str(manifest) for manifest in manifests if manifest.events)


def only(text: str, patterns: Iterable[str]) -> str:
    """The documents of a stream whose templates match the patterns of `--show-only`. Raises ChartError."""
    sources = [(re.search(r"# Source: [^/]{1,255}/(.+)", document), document) for document in _documents(text)]
    selected = []
    for pattern in patterns:
        matching = [document for source, document in sources if source and _matches(source[1], pattern)]
        if not matching:
            raise ChartError(f"could not find template {pattern} in chart")
        selected += matching
    return "".join(f"---\n{document}\n" for document in selected)


def _matches(path: str, pattern: str) -> bool:
    """Match as Go does: a `*` does not cross a `/`, and `[^a]` is a negated set."""
    names, globs = path.split("/"), pattern.replace("[^", "[!").split("/")
    return len(names) == len(globs) and all(map(fnmatchcase, names, globs))


def write(manifests: Iterable[Manifest], directory: Path) -> list[Path]:
    """Write each template's manifests to a file of its name. Returns the file of each manifest."""
    files: list[Path] = []
    for manifest in manifests:
        file = directory / manifest.source
        file.parent.mkdir(parents=True, exist_ok=True)
        with file.open("ab" if file in files else "wb") as stream:
            stream.write(str(manifest).encode())
        files.append(file)
    return files
