"""What people run beside kubectl, on a whole lab: the official Python client's streams, Prometheus' discovery,
Ansible's kubernetes.core.
"""

from __future__ import annotations

import gc
import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest
import yaml
from kubernetes import client, config, watch
from kubernetes.stream import portforward, stream

from steersman.clock import SystemClock
from steersman_control.ca import files
from steersman_control.insight.targets import ROLES
from tests.e2e.raised import BUSYBOX, ROOT, Lab, eventually, pod, service
from tests.provisioning.ansibles import also_other_ansibles, ansible  # noqa: F401 - a fixture
from tests.support.patience import PATIENCE_S

TOOLS = ROOT / ".tools"
# Prometheus' discovery and scraping by its configuration file. Debian's own Prometheus is built without Kubernetes' discovery.
PROMETHEUS = "/usr/bin/victoria-metrics"
API = "10.96.0.1"  # the Service `kubernetes`
COLLECTIONS = TOOLS / "ansible" / "usr" / "lib" / "python3" / "dist-packages"
HERE = Path(__file__).parent
PORT = 9090
pytestmark = [
    pytest.mark.three_members,
    pytest.mark.release,
    # The Python client leaves its streams' sockets to the garbage collector.
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]
WEB = "mkdir -p /w; echo 'hello 7' > /w/metrics; echo started; exec httpd -f -p 8080 -h /w"


@pytest.fixture
def core(lab: Lab) -> Iterator[client.CoreV1Api]:
    with config.new_client_from_config(str(lab.topology.kubeconfig)) as api:
        yield client.CoreV1Api(api)
    gc.collect()


def test_the_python_client_speaks_with_what_runs(lab: Lab, namespace: str, core: client.CoreV1Api) -> None:
    web = {"name": "w", "image": BUSYBOX, "command": ["sh", "-c", WEB]}
    body = pod("a", "i=0; while :; do i=$((i+1)); echo tick $i; sleep 0.2; done")
    body["spec"]["containers"].append(web)
    core.create_namespaced_pod(namespace, body)
    following = watch.Watch()
    for event in following.stream(core.list_namespaced_pod, namespace):
        conditions = event["object"].status.conditions or ()
        if any(one.type == "Ready" and one.status == "True" for one in conditions):
            following.stop()
    execute = core.connect_get_namespaced_pod_exec
    output = stream(
        execute, "a", namespace, container="c", command=["sh", "-c", "echo out; echo err >&2"], stderr=True, stdout=True
    )
    assert sorted(output.split()) == ["err", "out"]
    shell = stream(
        execute,
        "a",
        namespace,
        container="c",
        command=["sh"],
        stdin=True,
        stdout=True,
        stderr=True,
        _preload_content=False,
    )
    shell.write_stdin("echo in-$((1+1))\n")
    assert shell.readline_stdout(timeout=PATIENCE_S) == "in-2"
    shell.write_stdin("exit 4\n")
    shell.run_forever(timeout=PATIENCE_S)
    assert shell.returncode == 4
    shell.close()
    attached = stream(
        core.connect_get_namespaced_pod_attach, "a", namespace, container="c", stdout=True, _preload_content=False
    )
    assert attached.readline_stdout(timeout=PATIENCE_S).startswith("tick ")
    attached.close()
    forward = portforward(core.connect_get_namespaced_pod_portforward, "a", namespace, ports="8080")
    connection = forward.socket(8080)
    connection.setblocking(True)
    connection.sendall(b"GET /metrics HTTP/1.0\r\n\r\n")
    answer = b""
    while data := connection.recv(4096):
        answer += data
    connection.close()
    assert answer.endswith(b"hello 7\n")
    assert forward.error(8080) is None
    lines = []
    log = watch.Watch()
    for line in log.stream(core.read_namespaced_pod_log, "a", namespace, container="c", follow=True):
        lines.append(line)
        if len(lines) == 3:
            log.stop()
    assert lines[:2] == ["tick 1", "tick 2"]
    # The token that every pod is given is good for the same API from inside.
    folder = "/var/run/secrets/kubernetes.io/serviceaccount"
    token = stream(execute, "a", namespace, container="c", command=["cat", f"{folder}/token"], stdout=True)
    review = client.AuthenticationV1Api(core.api_client).create_token_review(
        client.V1TokenReview(spec=client.V1TokenReviewSpec(token=token.strip()))
    )
    assert review.status.user.username == f"system:serviceaccount:{namespace}:default"
    assert review.status.user.extra["authentication.kubernetes.io/pod-name"] == ["a"]


# --- Prometheus ------------------------------------------------------------------------------------------------------


def monitoring(lab: Lab) -> dict[str, Any]:
    """The configuration that clusters get, with Kubernetes' own discovery in the place of the control plane's pages;
    and a job for each role.
    """
    text = (ROOT / "monitoring" / "prometheus" / "prometheus.yml.j2").read_text()
    text = text.replace("{{ steersman_scrape_interval }}", "1s").replace("kubernetes:6443", f"{API}:443")
    jobs = yaml.safe_load(text)["scrape_configs"]
    found = {"api_server": f"https://{API}:443", "tls_config": jobs[0]["tls_config"]}
    for job in jobs:
        for page in job.pop("http_sd_configs", ()):
            job["kubernetes_sd_configs"] = [{"role": Path(page["url"]).name, **found}]
    jobs += [
        {"job_name": role, "kubernetes_sd_configs": [{"role": role, **found}], "scrape_interval": "1h"}
        for role in ROLES
    ]
    return {"global": {"scrape_interval": "1s"}, "scrape_configs": jobs}


class Server:
    """A server of Prometheus' kind in a node's network namespace, from where it reaches Services and pods; asked by
    curl from there.
    """

    def __init__(self, lab: Lab, folder: Path) -> None:
        self._enter = ["nsenter", f"--net=/run/netns/{lab.topology.namespace(lab.topology.workers[0])}", "--"]
        self._folder = folder

    @contextmanager
    def running(self) -> Iterator[Server]:
        with (self._folder / "log").open("wb") as log:
            process = subprocess.Popen(
                [
                    *self._enter,
                    PROMETHEUS,
                    f"-promscrape.config={self._folder}/prometheus.yaml",
                    f"-storageDataPath={self._folder}/data",
                    f"-httpListenAddr=127.0.0.1:{PORT}",
                    "-promscrape.kubernetesSDCheckInterval=1s",
                    "-search.latencyOffset=0s",  # show what was scraped a moment ago
                ],
                stdout=log,
                stderr=log,
            )
        try:
            yield self
        except BaseException:
            sys.stderr.write((self._folder / "log").read_text()[-5000:])
            raise
        finally:
            process.terminate()
            process.wait(PATIENCE_S)

    def ask(self, path: str) -> Any:
        done = subprocess.run(
            [*self._enter, "curl", "-sf", f"http://127.0.0.1:{PORT}/api/v1/{path}"], capture_output=True, check=True
        )
        return json.loads(done.stdout)["data"]

    def targets(self, job: str) -> list[dict[str, Any]]:
        return [target for target in self.ask("targets?state=active")["activeTargets"] if target["scrapePool"] == job]

    def value(self, query: str) -> list[tuple[dict[str, str], str]]:
        return [(one["metric"], one["value"][1]) for one in self.ask(f"query?query={quote(query)}")["result"]]


def test_prometheus_discovers_and_scrapes(lab: Lab, namespace: str, core: client.CoreV1Api, tmp_path: Path) -> None:
    """By Kubernetes' own discovery, which must find what the pages for a Prometheus without it tell."""
    pki = lab.topology.directory / "pki"
    files.create_user(tmp_path / "pki", pki, "prometheus", ["system:masters"], SystemClock())  # discovery lists objects
    shutil.copy(pki / "ca.crt", tmp_path / "pki")
    for number, worker in enumerate(lab.topology.workers[:2]):
        port = {"ports": [{"name": "http", "containerPort": 8080}]}
        body = pod(f"web-{number}", WEB, node=worker.name, labels={"app": "web"}, container=port)
        body["metadata"]["annotations"] = {"prometheus.io/scrape": "true"}
        core.create_namespaced_pod(namespace, body)
    core.create_namespaced_service(namespace, service("web"))
    backend = {"service": {"name": "web", "port": {"number": 80}}}
    path = {"path": "/", "pathType": "Prefix", "backend": backend}
    ingress = {"metadata": {"name": "web"}, "spec": {"rules": [{"host": "web.example", "http": {"paths": [path]}}]}}
    client.NetworkingV1Api(core.api_client).create_namespaced_ingress(namespace, ingress)
    (tmp_path / "prometheus.yaml").write_text(yaml.safe_dump(monitoring(lab)))
    lab.wait_ready(namespace, "web-0", "web-1")

    def same(role: str) -> bool:
        """Whether the page has the targets that discovery found, with all their labels. (This server knows fewer than
        Prometheus.)
        """
        pair = ("--cert", tmp_path / "pki" / "prometheus.crt", "--key", tmp_path / "pki" / "prometheus.key")
        page = f"https://127.0.0.1:{lab.topology.rest_port}/metrics/targets/{role}"
        groups = json.loads(
            subprocess.run(
                ["curl", "-sf", "--cacert", pki / "ca.crt", *pair, page], capture_output=True, check=True
            ).stdout
        )
        targets = [{**group["labels"], "__address__": group["targets"][0]} for group in groups]
        found = [target["discoveredLabels"] for target in server.targets(role)]
        assert {one["__address__"] for one in found} == {one["__address__"] for one in targets}
        for one in found:
            labels = {
                (name, value)
                for name, value in one.items()
                if re.match("__address__|__meta_(?!.*_last_applied_)", name)
            }
            assert any(labels <= other.items() for other in targets), labels
        return bool(targets)

    with Server(lab, tmp_path).running() as server:
        for role in ROLES:
            eventually(lambda role=role: same(role), f"the targets of role {role}")
        controls, nodes = len(lab.topology.controls), len(lab.topology.workers)
        for job, count in (("apiserver", controls), ("kubelet", 3 * nodes), ("kube-state-metrics", 1)):
            up = f'max_over_time(up{{job="{job}"}}[1h])'  # a scrape has one second: on a busy machine never all at once
            eventually(lambda up=up, count=count: [v for _, v in server.value(up)] == ["1"] * count, f"{job} scraped")
        hello = 'max_over_time(hello{job="pods"}[1h])'
        eventually(lambda: len(server.value(hello)) == 2, "both pods scraped")
        scraped = {metric["node"] for metric, value in server.value(hello) if value == "7"}
        assert scraped == {worker.name for worker in lab.topology.workers[:2]}
        core.delete_namespaced_pod("web-1", namespace)
        eventually(lambda: len(server.targets("pods")) == 1, "the deleted pod is forgotten")


# --- Ansible ---------------------------------------------------------------------------------------------------------


@also_other_ansibles
@pytest.mark.usefixtures("ansible")
def test_ansibles_kubernetes_modules_work(lab: Lab, namespace: str, tmp_path: Path) -> None:
    environment = {
        **os.environ,
        "ANSIBLE_COLLECTIONS_PATH": str(COLLECTIONS),
        "ANSIBLE_LOCAL_TEMP": str(tmp_path),
        "K8S_AUTH_KUBECONFIG": str(lab.topology.kubeconfig),
    }
    variables = {
        "ansible_python_interpreter": sys.executable,
        "ns": namespace,
        "node": lab.topology.workers[-1].name,
        "image": BUSYBOX,
    }
    done = subprocess.run(
        ["ansible-playbook", "-i", "localhost,", "-e", json.dumps(variables), str(HERE / "playbook.yaml")],
        capture_output=True,
        text=True,
        env=environment,
        check=False,
        timeout=4 * PATIENCE_S,  # it waits several times
        cwd=tmp_path,
    )
    assert done.returncode == 0, done.stdout + done.stderr
