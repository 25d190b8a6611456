"""ServiceAccount admission: sets a pod's service account and mounts its token.

A pod that names no account runs as its namespace's `default`; the account must exist. Unless the pod or the account
disables automounting, every container gets a projected volume at the standard path, exactly as in Kubernetes. It holds
the cluster's CA, the namespace's name, and a pod-bound token that the agent fetches and renews. A container that mounts
something of its own at that path keeps it. Pull secrets come from the account where the pod names none.

An account can limit its pods to the Secrets that it lists. A mirror pod gets no credentials at all.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman.errors import ApiError
from steersman_common.cluster.namespacedefaults import DEFAULT_ACCOUNT, ROOT_CA
from steersman_common.pods import mountablesecrets
from steersman_common.pods.references import pod_references
from steersman_common.wellknown import MIRROR_POD
from steersman_control.admission.chain import CREATE, UPDATE, Request, View

VOLUME_PREFIX: Final = "kube-api-access-"
MOUNT_PATH: Final = "/var/run/secrets/kubernetes.io/serviceaccount"
TOKEN_SECONDS: Final = 3607  # an hour, plus seven seconds that distinguish these tokens from explicitly requested ones


def admit(request: Request, view: View) -> ApiError | None:
    if request.operation != CREATE or not request.concerns("pods") or request.subresource:
        return None
    assert request.document is not None
    spec = request.document["spec"]
    if MIRROR_POD in (request.document["metadata"].get("annotations") or {}):
        return _mirror_pod_refusal(request)  # it must match its static pod, so it is not modified
    name = account_of(spec)
    spec["serviceAccountName"] = spec["serviceAccount"] = name  # `serviceAccount` is the deprecated name
    if not view.config.service_accounts:
        return None
    account = _find_account(request, view, name)
    if account is None:
        return _missing_account_error(request, name)
    if _mounts_token(spec, account):
        _mount(spec, request.suffix)
    if not spec.get("imagePullSecrets") and account.get("imagePullSecrets"):
        spec["imagePullSecrets"] = [dict(reference) for reference in account["imagePullSecrets"]]
    return None


def validate(request: Request, view: View) -> ApiError | None:
    """Check that the account exists, in case a webhook changed it, and that it allows the pod's Secrets."""
    if not request.concerns("pods"):
        return None
    if (request.operation, request.subresource) == (UPDATE, "ephemeralcontainers"):
        spec = request.subject["spec"]
        account = _find_account(request, view, account_of(spec))
        added = {"ephemeralContainers": spec.get("ephemeralContainers")}
        return None if account is None else _secrets_refusal(request, added, account)
    if request.operation != CREATE or request.subresource:
        return None
    metadata, spec = request.subject["metadata"], request.subject["spec"]
    if MIRROR_POD in (metadata.get("annotations") or {}):
        return _mirror_pod_refusal(request)
    if not view.config.service_accounts:
        return None
    name = account_of(spec)
    account = _find_account(request, view, name)
    if account is None:
        return _missing_account_error(request, name)
    return _secrets_refusal(request, spec, account)


def _secrets_refusal(request: Request, spec: Mapping[str, Any], account: Mapping[str, Any]) -> ApiError | None:
    violation = mountablesecrets.violation(spec, account)
    return request.forbidden(violation) if violation else None


def _mirror_pod_refusal(request: Request) -> ApiError | None:
    spec = request.subject["spec"]
    if spec.get("serviceAccountName"):
        return request.forbidden("a mirror pod may not reference service accounts")
    if any(reference.kind == "Secret" for reference in pod_references(spec)):
        return request.forbidden("a mirror pod may not reference secrets")
    for volume in spec.get("volumes") or ():
        sources = (volume.get("projected") or {}).get("sources") or ()
        if any("serviceAccountToken" in source for source in sources):
            return request.forbidden("a mirror pod may not use ServiceAccountToken volume projections")
    return None


def _find_account(request: Request, view: View, name: str) -> Mapping[str, Any] | None:
    """Return the account that was read for this request, or the other one that a webhook has named."""
    if view.account is not None and view.account["metadata"]["name"] == name:
        return view.account
    return view.find("ServiceAccount", request.namespace, name)


def _missing_account_error(request: Request, name: str) -> ApiError:
    message = f'error looking up service account {request.namespace}/{name}: serviceaccount "{name}" not found'
    return request.forbidden(message)


def account_of(spec: Mapping[str, Any]) -> str:
    """Return the name of a pod's service account."""
    return spec.get("serviceAccountName") or spec.get("serviceAccount") or DEFAULT_ACCOUNT


def key(namespace: str, spec: Mapping[str, Any]) -> str:
    """Return the store's key of a pod's account."""
    return f"/core/serviceaccounts/{namespace}/{account_of(spec)}"


def _mounts_token(spec: Mapping[str, Any], account: Mapping[str, Any]) -> bool:
    """Whether to mount the token. The pod's setting overrides the account's."""
    for holder in (spec, account):
        if holder.get("automountServiceAccountToken") is not None:
            return bool(holder["automountServiceAccountToken"])
    return True


def _mount(spec: dict[str, Any], suffix: str) -> None:
    """Add the token volume, and mount it in each container that has no mount at that path."""
    volumes = spec.get("volumes", [])
    existing = next((v["name"] for v in volumes if v["name"].startswith(VOLUME_PREFIX) and "projected" in v), "")
    name = existing or VOLUME_PREFIX + suffix
    needed = False
    for container in (*spec.get("initContainers", ()), *spec.get("containers", ())):
        mounts = container.get("volumeMounts", [])
        if any(mount.get("mountPath") == MOUNT_PATH for mount in mounts):
            continue
        container["volumeMounts"] = [*mounts, {"name": name, "readOnly": True, "mountPath": MOUNT_PATH}]
        needed = True
    if needed and not existing:
        spec["volumes"] = [*volumes, _volume(name)]


def _volume(name: str) -> dict[str, Any]:
    namespace = {"path": "namespace", "fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.namespace"}}
    return {
        "name": name,
        "projected": {
            "defaultMode": 0o644,
            "sources": [
                {"serviceAccountToken": {"expirationSeconds": TOKEN_SECONDS, "path": "token"}},
                {"configMap": {"name": ROOT_CA, "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
                {"downwardAPI": {"items": [namespace]}},
            ],
        },
    }
