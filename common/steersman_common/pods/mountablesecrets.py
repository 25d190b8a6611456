"""Finds the Secrets that a pod uses although its service account does not list them. Pure.

An account opts in with an annotation. As in Kubernetes, projected volumes and the Secrets of volume drivers are not
checked. Source: Kubernetes' plugin/pkg/admission/serviceaccount, including the messages.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

ENFORCE: Final = "kubernetes.io/enforce-mountable-secrets"
_TRUE: Final = ("1", "t", "T", "true", "True", "TRUE")  # as Go parses them
_CONTAINERS: Final = {
    "initContainers": "init container",
    "containers": "container",
    "ephemeralContainers": "ephemeral container",
}


def violation(spec: Mapping[str, Any], account: Mapping[str, Any]) -> str:
    """Describe the first use of a Secret that the account forbids, or return ""."""
    metadata = account["metadata"]
    if (metadata.get("annotations") or {}).get(ENFORCE) not in _TRUE:
        return ""
    reason = f"is not allowed because service account {metadata['name']} does not reference that"
    mountable = {secret.get("name") for secret in account.get("secrets") or ()}
    for use, name in _uses(spec):
        if name not in mountable:
            return f'{use} secret.secretName="{name}" {reason} secret'
    pull_secrets = {secret.get("name") for secret in account.get("imagePullSecrets") or ()}
    for index, secret in enumerate(spec.get("imagePullSecrets") or ()):
        if secret.get("name") not in pull_secrets:
            return f'imagePullSecrets[{index}].name="{secret.get("name", "")}" {reason} imagePullSecret'
    return ""


def _uses(spec: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield a description of each use of a Secret, and the Secret's name."""
    for volume in spec.get("volumes") or ():
        if source := volume.get("secret"):
            yield "volume with", source.get("secretName", "")
    for field, noun in _CONTAINERS.items():
        for container in spec.get(field) or ():
            subject = f"{noun} {container.get('name', '')}"
            for variable in container.get("env") or ():
                if reference := (variable.get("valueFrom") or {}).get("secretKeyRef"):
                    yield f"{subject} with envVar {variable.get('name', '')} referencing", reference.get("name", "")
            for source in container.get("envFrom") or ():
                if reference := source.get("secretRef"):
                    yield f"{subject} with envFrom referencing", reference.get("name", "")
