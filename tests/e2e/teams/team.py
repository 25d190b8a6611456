"""A team as its user sees the cluster: one namespace, and a kubeconfig with the role `edit` there."""

from __future__ import annotations

import json
import ssl
import subprocess
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from steersman import config
from steersman.clock import SystemEntropy
from steersman.document import Document
from steersman_common.transport import https
from tests.e2e.raised import Lab, eventually
from tests.support.patience import PATIENCE_S


class Team:
    """Runs commands and requests as the team's user, who has the namespace's name.

    Attributes:
        marker: a word that the team puts into its objects, and that the other team must never see.
    """

    def __init__(self, lab: Lab, directory: Path) -> None:
        self.namespace, self.marker = f"test-{SystemEntropy().token(6)}", f"marker{SystemEntropy().token(10)}"
        self.kubeconfig = directory / f"{self.namespace}.kubeconfig"
        lab.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace}})
        lab.steer("user", "add", self.namespace, "-n", self.namespace, "--role", "edit", "--file", str(self.kubeconfig))
        self._lab = Lab(lab.topology, self.kubeconfig)
        self._cluster = config.load(self.kubeconfig)
        self._tls: ssl.SSLContext = https.tls_context(self._cluster)
        eventually(lambda: self.request(f"/api/v1/namespaces/{self.namespace}/pods")[0] == 200, "the role takes effect")

    def run(self, *arguments: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """`steer ARGUMENTS`, as it ends."""
        return self._lab.run(*arguments, stdin=stdin)

    def steer(self, *arguments: str, stdin: str = "") -> str:
        """What `steer ARGUMENTS` prints; it must succeed."""
        return self._lab.steer(*arguments, stdin=stdin)

    def apply(self, *documents: Document) -> None:
        self.steer("apply", "-f", "-", stdin="\n---\n".join(["# objects", *map(json.dumps, documents)]))

    def request(self, path: str, method: str = "GET") -> tuple[int, str]:
        """The status and body of a REST request."""
        request = Request(self._cluster.server + path, method=method)
        try:
            with urlopen(request, context=self._tls, timeout=PATIENCE_S) as response:
                return response.status, response.read().decode(errors="replace")
        except HTTPError as error:
            with error:
                return error.code, error.read().decode()
