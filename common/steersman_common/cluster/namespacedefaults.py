"""The objects that every namespace has: the service account `default`, and the ConfigMap with the CA certificate."""

from __future__ import annotations

from typing import Final

from steersman.document import Document

DEFAULT_ACCOUNT: Final = "default"
ROOT_CA: Final = "kube-root-ca.crt"  # the ConfigMap
ROOT_CA_KEY: Final = "ca.crt"
_DESCRIPTION: Final = "The cluster's CA certificate. Pods use it to verify the API server at kubernetes.default.svc."


def default_account(namespace: str) -> Document:
    return {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": DEFAULT_ACCOUNT, "namespace": namespace}}


def root_ca_config_map(namespace: str, root_ca: str) -> Document:
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {
            "name": ROOT_CA,
            "namespace": namespace,
            "annotations": {"kubernetes.io/description": _DESCRIPTION},
        },
        "data": {ROOT_CA_KEY: root_ca},
    }
