"""The SDK with real containers: the examples of its guide, and logs, commands, copies and ports."""

from __future__ import annotations

import asyncio
import datetime as dt
import re
import socket
import subprocess
import sys
from urllib.request import urlopen

import pytest

from steersman import ApiError, AsyncClient, Client, models, types
from tests.e2e.raised import BUSYBOX
from tests.support.patience import PATIENCE_S, wait_until
from tests.support.sdkexamples import EXAMPLES, MANIFEST

OUTPUTS = (
    "^$",
    "^$",
    "^$",
    "^listening\n",
    "^apple\npear\n",
    "apiVersion: apps/v1",
    r"ADDED web-\S+ Running\n",
    r"web-\S+ listening\n",
    r"user:admin \d+\n",
    r"(web-\S+ Running Linux\n){2}",
)
LOG = ["first", "", "42", "€" * 100_000, "\ufffd", "last"]
SHELL = rf"""
apiVersion: v1
kind: Pod
metadata: {{name: shell, labels: {{app: shell}}}}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - name: main
    image: {BUSYBOX}
    ports: [{{name: http, containerPort: 8080}}]
    command:
    - sh
    - -c
    - |
      echo hello >/tmp/index.html; httpd -p 8080 -h /tmp
      printf 'first\n\n42\n'; yes € | head -n 100000 | tr -d '\n'; printf '\n\377\nlast\n'; exec sleep 3600
---
apiVersion: v1
kind: Service
metadata: {{name: shell}}
spec: {{selector: {{app: shell}}, ports: [{{name: web, port: 80, targetPort: http}}]}}
"""


def run_example(example, pattern, environment, directory):
    output = directory / "output"
    command = [sys.executable, "-u", "-W", "error", "-c", example]
    with (
        output.open("w") as file,
        subprocess.Popen(command, env=environment, cwd=directory, stdout=file, stderr=file) as process,
    ):
        try:
            if "follow=True" in example or ".watch(" in example:
                wait_until(lambda: re.search(pattern, output.read_text()), output.read_text)
                assert process.poll() is None
            else:
                assert process.wait(PATIENCE_S) == 0, output.read_text()
        finally:
            process.kill()
    assert re.search(pattern, output.read_text()), output.read_text()


@pytest.mark.release
def test_the_examples_run(lab, tmp_path):
    (tmp_path / "web.yaml").write_text(MANIFEST)
    try:
        for example, pattern in zip(EXAMPLES, OUTPUTS, strict=True):
            run_example(example, pattern, lab.environment, tmp_path)
        web = lab.client.get(models.Deployment, "web")
        assert web.spec.revision_history_limit == 3
        assert web.spec.template.spec.containers[0].command
        assert (tmp_path / "copy.yaml").read_text() == MANIFEST
    finally:
        lab.client.delete("deployments", "web", propagation="Foreground", wait=True)


@pytest.fixture(scope="module")
def client(lab):
    with Client.connect(path=str(lab.config)) as client:
        namespace = client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"generateName": "sdk-"}})
        client.namespace = namespace["metadata"]["name"]
        client.apply(SHELL, check=True)
        client.wait("pods", "shell", "Ready", timeout=PATIENCE_S)
        assert "last" in client.logs("shell", follow=True, timeout=PATIENCE_S)
        yield client
        client.delete("namespaces", client.namespace)


def test_logs_are_whole_lines_of_text(client):
    assert list(client.logs("shell")) == list(client.logs("shell", tail=-1)) == LOG
    assert list(client.logs("shell", container="main", tail=0)) == []
    assert re.fullmatch(r"20\S+Z last", *client.logs("shell", tail=1, timestamps=True))
    now, hour = dt.datetime.now(dt.timezone(dt.timedelta(hours=9))), dt.timedelta(hours=1)
    for since in (3600, 3600.5, hour, now - hour):
        assert list(client.logs("shell", since=since)) == LOG
    assert list(client.logs("shell", since=now + hour)) == []
    with pytest.raises(ApiError, match="previous"):
        list(client.logs("shell", previous=True))
    with pytest.raises(TimeoutError, match="log of shell"):
        list(client.logs("shell", follow=True, tail=0, timeout=0.1))


def test_the_log_of_a_new_job_can_be_followed_at_once(client):
    job = models.Job(metadata=models.ObjectMeta(name="new"))
    job.spec.template.spec.restart_policy = "Never"
    job.spec.template.spec.containers = [models.Container(name="main", image=BUSYBOX, command=["echo", "done"])]
    assert list(client.logs(client.create(job), follow=True, timeout=PATIENCE_S)) == ["done"]


def test_a_pod_can_be_named_in_every_form(lab, client):
    for name in ("shell", "pod/shell", "svc/shell"):
        assert list(lab.client.logs(name, client.namespace, tail=1)) == ["last"]
    for kind in ("pods", models.Pod, types.Pod, models.Service):
        assert list(lab.client.logs(client.get(kind, "shell"), tail=1)) == ["last"]


def test_commands_take_text_and_bytes(client):
    assert client.run("shell", ["cat"], stdin="é" * 600_000).text == "é" * 600_000
    assert client.run("shell", ("cat",), stdin=b"\xff").stdout == b"\xff"
    assert client.run("shell", ["cat"], stdin="").stdout == b""
    assert client.run("shell", ["false"], stdin=bytes(8 << 20)).code == 1  # exits without reading
    with pytest.raises(subprocess.CalledProcessError, match="No such file"):
        client.run("shell", ["ls", "/missing"], check=True)


def test_a_command_is_killed_at_its_timeout(client):
    with pytest.raises(TimeoutError, match="command in shell"):
        client.run("shell", ["sleep", "12345"], timeout=1)
    wait_until(lambda: "sleep 12345" not in client.run("shell", ["ps"]).text)


def test_a_directory_is_copied_however_its_path_is_written(client, tmp_path):
    (tmp_path / "site").mkdir()
    (tmp_path / "site" / "page").write_bytes(b"\0\xff")
    client.copy_to("shell", tmp_path / "site", "/tmp", preserve=False)
    for number, source in enumerate(("./tmp/site", "/tmp/site/.", "../tmp//site/")):
        assert client.copy_from("shell", source, tmp_path / str(number)) == []
        assert (tmp_path / str(number) / "page").read_bytes() == b"\0\xff"


def fetch(port):
    with urlopen(f"http://127.0.0.1:{port}/", timeout=PATIENCE_S) as response:
        return response.read()


@pytest.mark.parametrize(("pod", "remote"), [("shell", "http"), ("svc/shell", 80), ("svc/shell", "web")])
def test_ports_are_forwarded_by_name_and_through_services(client, pod, remote):
    with client.port_forward(pod, remote) as port:
        assert fetch(port) == b"hello\n"


def test_the_async_client_listens_or_opens_one_connection(client):
    async def forward(api: AsyncClient):
        (await asyncio.create_task(api.port_forward("shell", 8080, api.namespace))).cancel()
        async with api.port_forward("shell", 8080) as port:
            return await asyncio.to_thread(fetch, port)

    assert client.call(forward) == b"hello\n"


def test_forwarding_failures_are_reported(client, caplog):
    with pytest.raises(ApiError, match="not found"), client.port_forward("missing", 80):
        pass
    with client.port_forward("shell", 9) as port, socket.create_connection(("127.0.0.1", port)):
        wait_until(lambda: "-> 9" in caplog.text)
        with pytest.raises(OSError, match="in use"), client.port_forward("shell", 8080, local=port):
            pass
