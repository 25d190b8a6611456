"""The identities of one sequence, and their clients.

- `user` has a certificate for the user $ID in the group $ID-group.
- `node` has the certificate of the node $ID.
- `account` has the last token that the administrator has requested.
"""

from __future__ import annotations

from contextlib import ExitStack, closing
from dataclasses import replace
from functools import cache

from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from steersman.clock import SystemClock
from steersman_control.ca.files import PkiFolder
from tests.differential.engine.client import Cluster, RestClient
from tests.differential.engine.credentials import Credentials
from tests.differential.engine.grpc_client import GrpcClient
from tests.differential.engine.steps import Step
from tests.differential.inputs.certificates import KEY, signing_request


class Callers:
    def __init__(self, cluster: Cluster, name: str) -> None:
        self.token = "none"
        self._cluster = cluster
        self._name = name
        self._clients = ExitStack()
        self._certified = cache(self._issue)
        self._client = cache(lambda kind, credentials: self._clients.enter_context(closing(kind(credentials))))

    def uses_grpc(self, step: Step) -> bool:
        return step.interface != "rest" and self._cluster.serves_grpc

    def rest(self, caller: str) -> RestClient:
        return self._client(RestClient, self._credentials(caller)) if caller else self._cluster

    def grpc(self, caller: str) -> GrpcClient:
        return self._client(GrpcClient, self._credentials(caller))

    def close(self) -> None:
        self._clients.close()

    def _credentials(self, caller: str) -> Credentials:
        administrator = self._cluster.credentials
        if caller == "account":
            return Credentials(administrator.address, administrator.ca, token=self.token)
        return self._certified(caller) if caller else administrator

    def _issue(self, caller: str) -> Credentials:
        authority = PkiFolder(self._cluster.kubeconfig.parent / "ca").authority(SystemClock())
        if caller == "node":
            certificate = authority.sign_node(signing_request(self._name), self._name)
            key = KEY.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        else:
            pair = authority.issue_user(self._name, [f"{self._name}-group"])
            certificate, key = pair.certificate, pair.key
        return replace(self._cluster.credentials, certificate=certificate, key=key, token="")
