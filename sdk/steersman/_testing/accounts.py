"""The credentials of a service account, with which a test runs a program under its real permissions."""

from __future__ import annotations

import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from urllib.parse import quote

from steersman import goyaml
from steersman import kubeconfig as kubeconfigs
from steersman._testing.environment import environment
from steersman._testing.protocol import KUBECONFIG
from steersman._testing.rest import RestClient
from steersman.errors import ApiError

TOKEN_LIFE_S: Final = 24 * 3600  # longer than a test run. A real cluster may shorten it


@dataclass(frozen=True)
class AccountAccess:
    """A service account's access to a cluster, from `Cluster.service_account`.

    Attributes:
        kubeconfig: A file with the account's token and namespace, and no other credentials.
    """

    kubeconfig: Path

    @property
    def env(self) -> dict[str, str]:
        """The environment for a subprocess that acts as this account."""
        return environment(self.kubeconfig)


def access(rest: RestClient, admin_kubeconfig: Path, namespace: str, name: str) -> AccountAccess:
    """Request a token, and write a kubeconfig in a new directory beside the administrator's. Raises ApiError."""
    path = f"/api/v1/namespaces/{quote(namespace, safe='')}/serviceaccounts/{quote(name, safe='')}/token"
    request = {
        "apiVersion": "authentication.k8s.io/v1",
        "kind": "TokenRequest",
        "spec": {"expirationSeconds": TOKEN_LIFE_S},
    }
    try:
        token = rest.request("POST", path, request)["status"]["token"]
    except ApiError as error:
        if error.reason == "NotFound":
            error.add_note(f"in the namespace {namespace}: first apply the manifests with the account and its roles")
        raise
    document = goyaml.load(admin_kubeconfig.read_text(encoding="utf-8"))
    cluster = document["clusters"][0]
    user = f"system:serviceaccount:{namespace}:{name}"
    context = {"cluster": cluster["name"], "user": user, "namespace": namespace}
    document |= {
        "clusters": [cluster],
        "users": [{"name": user, "user": {"token": token}}],
        "contexts": [{"name": document["current-context"], "context": context}],
    }
    file = Path(tempfile.mkdtemp(prefix="account-", dir=admin_kubeconfig.parent)) / KUBECONFIG
    kubeconfigs.write(file, document)
    return AccountAccess(file)
