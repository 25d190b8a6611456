"""Handles the services that Steersman 0.2.0 started.

Their pods have no config hash, and the current conversion produces different pods.

Replacing such a container would lose its image's VOLUME directories, and could change its user or its variables. So it
is kept until its definition changes. The comparison covers the keys that 0.2.0 acted on. A wrong result of the
comparison is safe either way: `up` warns about every container that it keeps, and refuses to replace one that holds
data.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from steersman.client import AsyncClient
from steersman.document import Document
from steersman_cli.compose import _binds, _pods, _unsaved, networking
from steersman_cli.compose._states import Service
from steersman_cli.compose.convert import IMAGE_DIGEST_ANNOTATION, Conversion
from steersman_cli.compose.storage import object_name
from steersman_common.changes import LAST_APPLIED
from steersman_common.wellknown import ARCH_LABEL


def is_unchanged(old: Document, conversion: Conversion, name: str, service: Document) -> bool:
    """Whether 0.2.0 would convert the service to the pods of the workload `old`."""
    applied = old["metadata"].get("annotations", {}).get(LAST_APPLIED)
    new = conversion.services[name][-1]
    kind = "Job" if _pods.restart_policy(service)[0] == "on-failure" else new["kind"]
    if not applied or old["kind"] != kind:
        return False
    before, after = json.loads(applied)["spec"]["template"], new["spec"]["template"]
    digest = before["metadata"].get("annotations", {}).get(IMAGE_DIGEST_ANNOTATION)
    context = before["spec"]["containers"][0].get("securityContext", {})
    user, _, group = str(service.get("user") or "").partition(":")
    return (
        digest in (None, after["metadata"]["annotations"].get(IMAGE_DIGEST_ANNOTATION))
        and [context.get("runAsUser"), context.get("runAsGroup")]
        == [int(part) if part.isdecimal() else None for part in (user, group)]
        and _container(before, escaped="$$(") == _container(after, escaped="$$")
        and _pod(before) == _pod(after)
        and _mounts(before, ()) == _mounts(after, conversion.shared)
        and (
            old["kind"] != "Job"
            or old["spec"]["parallelism"] == new["spec"].get("replicas", new["spec"].get("parallelism"))
        )
    )


def loses_restarts(old: Document, service: Document) -> bool:
    """Whether the workload `old` restarts a container only because 0.2.0 did so by default."""
    return old["kind"] == "Deployment" and not _pods.restart_policy(service)[0]


def _container(template: Document, *, escaped: str) -> list[Any]:
    """Return the container's settings for comparison. `escaped` is how the template's converter escaped a dollar sign."""
    container = template["spec"]["containers"][0]
    context, resources = container.get("securityContext", {}), container.get("resources", {})
    words = [*container.get("command", ()), *container.get("args", ())]
    return [
        [container.get(key) for key in ("image", "workingDir", "tty", "stdin", "ports", "readinessProbe")],
        [word.replace(escaped, escaped[1:]) for word in words],
        {entry["name"]: entry["value"].replace(escaped, escaped[1:]) for entry in container.get("env", ())},
        {key: str(value).upper() for key, value in context.items() if not key.startswith("runAs")},
        [resources.get(part, {}).get(key, "0") for part in ("limits", "requests") for key in ("cpu", "memory")],
    ]


def _pod(template: Document) -> list[Any]:
    """Return the pod-level settings of a template for comparison."""
    metadata, spec = template["metadata"], template["spec"]
    required = (
        spec.get("affinity", {}).get("nodeAffinity", {}).get("requiredDuringSchedulingIgnoredDuringExecution", {})
    )
    constraints = [match for term in required.get("nodeSelectorTerms", ()) for match in term["matchExpressions"]]
    dns = spec.get("dnsConfig", {})
    return [
        [spec.get(key) for key in ("hostNetwork", "hostPID", "hostIPC", "terminationGracePeriodSeconds")],
        spec.get("topologySpreadConstraints"),
        # 0.2.0 did not convert `platform` to this constraint.
        [match for match in constraints if match["key"] != ARCH_LABEL],
        "" if spec.get("hostNetwork") else object_name(spec.get("hostname") or spec.get("hostnameOverride") or ""),
        [alias for alias in spec.get("hostAliases", ()) if alias["ip"] != _pods.LAB_MACHINE_ADDRESS],
        [dns.get("nameservers", [])[:2], dns.get("searches"), spec.get("securityContext", {}).get("sysctls")],
        {label for label in metadata["labels"] if label.startswith(networking.NETWORK)},
        {key: value for key, value in metadata.get("annotations", {}).items() if "steersman.io/" not in key},
    ]


def _mounts(template: Document, shared: Sequence[Document]) -> dict[str, Any]:
    """Return the mounts that 0.2.0 would create, by path. It made no claims for anonymous volumes and bind mounts."""
    annotations = {
        document["metadata"]["name"]: document["metadata"].get("annotations", {})
        for document in shared
        if document["kind"] == "PersistentVolumeClaim"
    }
    volumes = {volume["name"]: volume for volume in template["spec"].get("volumes", ())}
    mounts: dict[str, Any] = {}
    for mount in template["spec"]["containers"][0].get("volumeMounts", ()):
        volume, path = volumes[mount["name"]], mount["mountPath"]
        claim = annotations.get(volume.get("persistentVolumeClaim", {}).get("claimName"), {})
        if "emptyDir" in volume or _binds.ANONYMOUS in claim:
            mounts[path] = volume.get("emptyDir", {}).get("medium")
        elif _binds.BIND_SOURCE not in claim and not path.endswith("/docker.sock"):
            source = next(value for key, value in volume.items() if key != "name")
            identity = {key: value for key, value in source.items() if key != "defaultMode"}
            mounts[path] = (identity, mount.get("readOnly"), mount.get("subPath"))
    return mounts


async def paths_at_risk(client: AsyncClient, old: Service, conversion: Conversion, name: str) -> list[str]:
    """Return the bind mounts and anonymous volumes whose data would be lost with the service's running containers."""
    new = conversion.services[name][-1]
    paths = _binds.unsaved_paths(old.workload, new, conversion.shared)
    emptied = _binds.emptied_paths(old.workload, new)
    return list(dict.fromkeys((*paths, *await _unsaved.with_files(client, old, emptied))))
