"""Waits until everything that a user expects works. Runs on the lab's network, with the lab's fake time.

Each line of input is a JSON list of a time limit and the arguments of `Probe`. The process answers "ok", or exits.
"""

from __future__ import annotations

import base64
import http.client
import io
import json
import socket
import ssl
import sys
from contextlib import closing, redirect_stdout, suppress
from dataclasses import replace

from steersman import ApiError, Client
from steersman import config as configuration
from steersman.clock import SystemClock
from steersman.document import Document
from steersman_cli import main as steer
from steersman_control.ca import files
from steersman_lab import cluster
from steersman_lab.topology import GRPC_PORT, REST_PORT, Topology
from tests.e2e.raised import deployment, eventually, pod, service

BALANCER, SITE = "172.29.0.200", "web.example"
TIMEOUT_S = 5.0
STORE = "http://store/cgi-bin/entries"


def document(version: str, kind: str, name: str, **fields: object) -> Document:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}


def applications(topology: Topology) -> list[Document]:
    """A database with a volume, and a client on each node."""
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "32Mi"}}}
    mounts = [{"name": "data", "mountPath": "/data"}]
    store = {"name": "c", "image": "registry.lab/guestbook/store:v1", "volumeMounts": mounts}
    token = {"sources": [{"serviceAccountToken": {"path": "token", "expirationSeconds": 3600}}]}
    client = {"container": {"volumeMounts": mounts}, "volumes": [{"name": "data", "projected": token}]}
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": "store"}}]
    return [
        document("v1", "PersistentVolumeClaim", "store", spec=claim),
        deployment("store", 1, containers=[store], volumes=volumes),
        service("store", target=6380),
        *(
            pod(node.name, "sleep 999999", node=node.name, tolerations=[{"operator": "Exists"}], **client)
            for node in topology.workers
        ),
    ]


class Probe:
    def __init__(self, lab: str, row: int, rollout: int, members: list[str]) -> None:
        self.topology, self.row, self.rollout, self.members = cluster.load(lab), row, rollout, members
        self.pki = files.PkiFolder(self.topology.directory / "pki")
        files.renew_user(self.pki.path / "admin.crt", self.pki.path, SystemClock())
        self.site = self.pki.authority(SystemClock()).issue_member("web", [SITE])
        self.anonymous, self.admin = (ssl.create_default_context(cafile=self.pki.ca_certificate) for _ in range(2))
        self.admin.load_cert_chain(self.pki.path / "admin.crt", self.pki.path / "admin.key")
        addresses = tuple(f"{member}:{GRPC_PORT}" for member in members)
        server = f"https://{members[0]}:{REST_PORT}"
        configuration.save(replace(cluster.access(self.topology), members=addresses, server=server))

    def check(self) -> bool:
        self._write_through_every_member()
        with Client.connect() as client:
            self._roll_out(client)
            self._fetch_site()
            for node in self.topology.workers:
                self._check_from_pod(client, node.name)
            problems = [problem.answer for problem in client.problems(timeout=TIMEOUT_S).problems]
        assert not problems, f"steer why: {problems}"
        with redirect_stdout(io.StringIO()) as output:
            steer.run(["doctor", "--only", "cluster", "-o", "json"])
        findings = [found for found in json.loads(output.getvalue())["findings"] if found["fix"]]
        # The history's own reboots and suspends cause silences and elections.
        findings = [finding for finding in findings if finding["check"] not in ("silences", "elections")]
        assert not findings, f"steer doctor: {findings}"
        return True

    def _request(self, member: str, method: str, path: str, body: str = "", token: str = "") -> None:
        headers = {"Authorization": f"Bearer {token}"} if token else {"Content-Type": "application/apply-patch+yaml"}
        tls = self.anonymous if token else self.admin
        try:
            with closing(http.client.HTTPSConnection(member, REST_PORT, timeout=TIMEOUT_S, context=tls)) as connection:
                connection.request(method, path, body, headers)
                response = connection.getresponse()
                assert response.status < 300, response.read()
        except (OSError, AssertionError) as error:
            raise AssertionError(f"{'a token' if token else 'a write'} at {member}: {error}") from None

    def _write_through_every_member(self) -> None:
        for member in self.members:
            body = json.dumps(document("v1", "ConfigMap", "probe", data={"last": f"{self.row} {member}"}))
            self._request(member, "PATCH", "/api/v1/namespaces/default/configmaps/probe?fieldManager=probe", body)

    def _roll_out(self, client: Client) -> None:
        name = f"web-{self.rollout}"
        pair = {"tls.crt": self.site.certificate, "tls.key": self.site.key}
        data = {key: base64.b64encode(pem).decode() for key, pem in pair.items()}
        path = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": name, "port": {"number": 80}}}}
        spec = {"tls": [{"hosts": [SITE], "secretName": "web"}], "rules": [{"host": SITE, "http": {"paths": [path]}}]}
        documents = [
            document("v1", "Secret", "web", type="kubernetes.io/tls", data=data),
            deployment(name, 2, f"echo {name} >/tmp/index.html; httpd -f -p 8080 -h /tmp"),
            service(name),
            document("networking.k8s.io/v1", "Ingress", name, spec=spec),
        ]
        client.apply(documents, check=True, timeout=TIMEOUT_S)
        for kind in ("ingresses", "services", "deployments"):
            with suppress(ApiError):
                client.delete(kind, f"web-{self.rollout - 1}", timeout=TIMEOUT_S)

    def _fetch_site(self) -> None:
        try:
            with closing(http.client.HTTPConnection(SITE)) as connection:
                plain = socket.create_connection((BALANCER, 443), 2)
                connection.sock = self.anonymous.wrap_socket(plain, server_hostname=SITE)
                connection.request("GET", "/")
                page = connection.getresponse().read().decode()
        except OSError as error:
            page = str(error)
        assert page == f"web-{self.rollout}\n", f"HTTPS: {page}"

    def _check_from_pod(self, client: Client, name: str) -> None:
        script = f"nc kubernetes 443 -e true; cat /data/token; echo; wget -qO- --post-data {self.row} {STORE}"
        done = client.run(name, ["timeout", "3", "sh", "-ec", script])
        assert done.code == 0, f"DNS and Services on {name}: exit {done.code}: {done.stderr!r}"
        token, *rows = done.text.split()
        lost = set(range(self.row + 1)) - set(map(int, rows))
        assert not lost, f"the database has lost the rows {lost}"
        for member in self.members:
            self._request(member, "GET", "/api", token=token)


if __name__ == "__main__":
    for line in sys.stdin:
        limit_s, *arguments = json.loads(line)
        eventually(Probe(*arguments).check, "the cluster works", limit_s, every=1.0)
        print("ok", flush=True)
