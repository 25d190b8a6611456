"""A password is nowhere in a report, wherever its user put it, and the markers cost the replay nothing."""

from __future__ import annotations

import base64
import gzip
import io
import json
import random
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from steersman.clock import ManualClock
from steersman.frames import read_frame
from steersman_control.api.reports import Reports
from steersman_control.api.simulations import Settings
from steersman_control.simulation.cluster import SimulatedCluster
from steersman_control.simulation.loop import SimulatedLoop
from steersman_control.simulation.replay import Replay
from steersman_control.store import snapshot
from tests.support.testclusters import definition, named

pytestmark = pytest.mark.release

FORMS = ("{}", "-p{}", "--password={}", "mysql -u root -p{} shop", "postgres://app:{}@db/shop", '{{"token": "{}"}}')
ANNOTATIONS = (
    "password",
    "example.com/token",
    "kubernetes.io/change-cause",
    "kubernetes.io/description",
    "kubectl.kubernetes.io/last-applied-configuration",
    "nginx.ingress.kubernetes.io/auth-url",
    "pre.hook.backup.velero.io/command",
    "compose.steersman.io/labels",
)


class Planter:
    """Generates objects with passwords in them."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.passwords: list[str] = []

    def word(self) -> str:
        self.passwords.append(f"planted{len(self.passwords):04}x")
        return self.passwords[-1]

    def text(self) -> str:
        return self.random.choice(FORMS).format(self.word())

    def annotations(self) -> dict[str, str]:
        return {key: self.text() for key in self.random.sample(ANNOTATIONS, 3)}

    def handler(self) -> dict[str, Any]:
        headers = [{"name": "Authorization", "value": self.text()}]
        if self.random.random() < 0.5:
            return {"httpGet": {"port": 80, "path": f"/health?key={self.word()}", "httpHeaders": headers}}
        return {"exec": {"command": ["check", self.text()]}}

    def container(self, name: str) -> dict[str, Any]:
        variables = [{"name": self.random.choice(("PASSWORD", "URL")), "value": self.text()}]
        arguments = ["--password", self.text()]
        return {"name": name, "image": "app", "env": variables, "command": [self.text()], "args": arguments}

    def template(self, name: str, **spec: Any) -> dict[str, Any]:
        container = self.container("app")
        container[self.random.choice(("livenessProbe", "readinessProbe", "startupProbe"))] = self.handler()
        container["lifecycle"] = {self.random.choice(("postStart", "preStop")): self.handler()}
        volume = {"name": "remote", "csi": {"driver": "example.com", "volumeAttributes": {"key": self.text()}}}
        options = json.dumps({"app": {"healthcheck": {"command": ["ping", self.text()]}}})
        annotations = self.annotations() | {"steersman.io/container-options": options}
        spec |= {"containers": [container], "initContainers": [self.container("setup")], "volumes": [volume]}
        return {"metadata": {"labels": {"app": name}, "annotations": annotations}, "spec": spec}

    def objects(self, release: int) -> Iterator[dict[str, Any]]:
        for kind in ("Deployment", "StatefulSet", "DaemonSet"):
            name = kind.lower()
            spec = {"selector": {"matchLabels": {"app": name}}, "template": self.template(name)}
            yield named(kind, name, "apps/v1", spec=spec)
        job = {"spec": {"template": self.template("job", restartPolicy="Never")}}
        yield named("CronJob", "cron", "batch/v1", spec={"schedule": "* * * * *", "jobTemplate": job})
        yield named("ConfigMap", "app", data={"app.ini": self.text()}, binaryData={"key": encoded(self.word())})
        yield named("Secret", "app", data={"key": encoded(self.word())})
        parameters = {"provisioner": "example.com", "parameters": {"key": self.text()}, "mountOptions": [self.text()]}
        yield named("StorageClass", f"remote-{release}", "storage.k8s.io/v1", **parameters)
        spec = {"template": self.template("custom"), "users": [{"secret": self.text()}], "pin": 73914682}
        yield named("Database", "db", "example.com/v1", spec=spec, status={"dsn": self.text()})
        yield named("ControllerRevision", f"db-{release}", "apps/v1", revision=1, data={"spec": spec})
        about = {"kind": "Pod", "name": "app", "namespace": "default"}
        yield named("Event", f"probe-{release}", involvedObject=about, message=f"probe failed: {self.word()}")


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


async def write_reports(clock: ManualClock, planter: Planter, directory: Path) -> None:
    cluster = SimulatedCluster(clock=clock)
    await cluster.client.create(named("Namespace", "default"))
    await cluster.start()
    await cluster.nodes.add("node-1")
    await cluster.apply(definition("Database"))
    await cluster.pause(5)
    since = ""
    for release in range(3):
        for document in planter.objects(release):
            document["metadata"]["annotations"] = planter.annotations()
            await cluster.apply(document)
        await cluster.pause(40)
        since = since or str(cluster.store.revision)
    ended = {"name": "app", "state": {"terminated": {"exitCode": 1, "message": planter.text()}}}
    status = {"status": {"message": planter.text(), "containerStatuses": [ended]}}
    await cluster.client.patch("pods", "statefulset-0", status, "default", subresource="status")
    await cluster.client.delete("deployments", "deployment", "default")
    await cluster.pause(40)
    for name, include_values in (("redacted", False), ("whole", True)):
        with gzip.open(directory / name, "wb") as stream:
            async for part in Reports(cluster.context, Settings(), version="1").parts(
                since, include_values=include_values
            ):
                stream.write(part)
    await cluster.stop()


def values_in(file: Path) -> str:
    stream = io.BytesIO(gzip.decompress(file.read_bytes()))
    read_frame(stream)
    _, records = snapshot.read(iter(lambda: read_frame(stream), b""))
    return "".join(map(str, records))


@pytest.fixture(scope="module", params=range(3))
def reports(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, list[str]]:
    """A directory with two reports of the same history, and its passwords."""
    clock, planter, directory = ManualClock(), Planter(request.param), tmp_path_factory.mktemp("reports")
    with closing(SimulatedLoop(clock)) as loop:
        loop.run_until_complete(write_reports(clock, planter, directory))
    return directory, planter.passwords


def test_no_password_is_in_a_report_unless_the_user_asks(reports):
    directory, passwords = reports

    def found_in(name: str) -> list[str]:
        values = values_in(directory / name)
        return [word for word in (*passwords, "73914682") if word in values or encoded(word) in values]

    assert found_in("redacted") == []
    assert len(found_in("whole")) > 0.9 * len(passwords)  # all but Secrets and overwritten last-applied annotations


def test_markers_change_no_decision(reports):
    redacted, whole = Replay(reports[0] / "redacted"), Replay(reports[0] / "whole")
    redacted.run()
    whole.run()
    assert {"replicasets.apps", "controllerrevisions.apps", "jobs.batch"} <= {write.resource for write in whole.written}
    assert redacted.others() == whole.others()
    assert len(redacted.decisions) == len(whole.decisions)
