"""Runs the commands that `steer why` advises, and checks their effects. Those that need a node run in tests/e2e."""

import asyncio
import json
import shlex

import pytest

from tests.e2e.advice import advised, filled
from tests.e2e.diagnoses.shorthand import manifest
from tests.interruptions import run

pytestmark = pytest.mark.release

NODE = "advised"
VOLUME = {
    "accessModes": ["ReadWriteOnce"],
    "capacity": {"storage": "1Gi"},
    "hostPath": {"path": "/advised"},
    "storageClassName": "advised",
}
WEB = manifest("deploy/web", {"spec": {"replicas": 0, "paused": True}})
OBJECTS = {
    "deployment/web": WEB,
    "deployment/api": manifest("deploy/api", {"spec": {"replicas": 0}}),
    "job/export": manifest("job/export", {"spec": {"suspend": True}}),
    "pod/web": manifest("pod/web", {"pod": {"schedulerName": "none"}}),
    "service/web": manifest("svc/web", {"spec": {"ports": [{"port": 80}]}}),
    "configmap/held": manifest("cm/held", {"metadata": {"finalizers": ["example.com/held"]}}),
    "resourcequota/team": manifest("quota/team", {"spec": {"hard": {"pods": "100"}}}),
    "pvc/data": manifest("pvc/data", {"storageClassName": ""}),
    "pv/advised": manifest(
        "pv/advised",
        {"metadata": {"labels": {"zone": "a"}}, "spec": VOLUME | {"claimRef": {"namespace": "gone", "name": "old"}}},
    ),
    f"node/{NODE}": {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": NODE},
        "spec": {"unschedulable": True, "taints": [{"key": "dedicated", "effect": "NoSchedule"}]},
    },
}
# A suggestion, its values, the object that it changes, and a text that the command adds to or removes from the object.
CHANGES = [
    ("why: steer annotate {} {}=true", ["deployment/web", "example.com/a"], "deployment/web", "example.com/a"),
    ("why: steer scale {} --replicas 1", ["deployment/web"], "deployment/web", '"replicas": 1'),
    ("why: steer set image {} {}={}", ["deployment/web", "main", "web:2"], "deployment/web", "web:2"),
    ("why: steer rollout resume {}", ["deployment/web"], "deployment/web", '"paused": true'),
    ("why: steer rollout restart {}", ["deployment/api"], "deployment/api", "restartedAt"),
    ("why: steer edit {}", ["deployment/web"], "deployment/web", "busybox:100"),
    ("why: steer edit resourcequota/{}", ["team"], "resourcequota/team", '"200"'),
    ("why: steer patch {} -p {}", ["job/export", '{"spec":{"suspend":false}}'], "job/export", '"suspend": true'),
    (
        "why: steer patch {} --type merge -p {}",
        ["configmap/held", '{"metadata":{"finalizers":null}}'],
        "configmap/held",
        "example.com/held",
    ),
    ("why: steer set selector service {} {}", ["web", "app=web,tier=a"], "service/web", '"tier": "a"'),
    ("why: steer set selector service {} KEY=VALUE", ["web"], "service/web", '"KEY": "VALUE"'),
    ("why: steer delete pod {}", ["web"], "pod/web", "busybox"),
    ("why: steer delete pod {} --force", ["web"], "pod/web", "busybox"),
    ("why: steer uncordon {}", [NODE], f"node/{NODE}", '"unschedulable": true'),
    ("why: steer taint node {} {}-", [NODE, "dedicated"], f"node/{NODE}", "dedicated"),
    ("why: steer label node {} {}={}", [NODE, "disk", "ssd"], f"node/{NODE}", '"disk": "ssd"'),
    ("why: steer label pv {} {}-", ["advised", "zone"], "pv/advised", '"zone"'),
    ("why: steer patch pv {} --type merge -p {}", ["advised", '{"spec":{"claimRef":null}}'], "pv/advised", '"gone"'),
]
# A suggestion, its values, and the object that it creates.
CREATIONS = [
    ("why: steer create namespace {}", ["advised"], "namespace/advised"),
    ("why: steer create serviceaccount {}", ["robot"], "serviceaccount/robot"),
    ("why: steer create secret generic {} --from-file auth=HTPASSWD_FILE", ["login"], "secret/login"),
]
# A suggestion, its value, and the object that it describes.
CHECKS = [
    ("why: steer describe {}", "deployment/web", "deployment/web"),
    ("why: steer describe job {}", "export", "job/export"),
    ("why: steer describe pod {}", "web", "pod/web"),
    ("why: steer describe pv {}", "advised", "pv/advised"),
    ("why: steer why {}", "deployment/web", "deployment/web"),
    ("why: steer why job/{}", "export", "job/export"),
    ("why: steer why node/{}", NODE, f"node/{NODE}"),
    ("why: steer why pod/{}", "web", "pod/web"),
    ("why: steer why pvc/{}", "data", "pvc/data"),
    ("why: steer why service/{}", "web", "service/web"),
]


class Shell:
    """Runs commands that must succeed, in the test's namespace."""

    def __init__(self, env, directory):
        self._env = env | {"EDITOR": "sed -i -e s/busybox:1.36/busybox:100/ -e /pods:/s/100/200/"}
        self._directory = directory
        self.cleanups = []

    async def steer(self, *arguments):
        result = await asyncio.to_thread(run, list(arguments), self._env)
        assert result.status == 0, result.output
        return result.output

    def file(self, name, text):
        path = self._directory / name
        path.write_text(text)
        return str(path)

    async def create(self, name):
        await self.steer("create", "-f", self.file("object.json", json.dumps(OBJECTS[name])))
        self.cleanups.append(name)

    async def shown(self, name):
        return await self.steer("get", name, "-o", "json", "--ignore-not-found")


@pytest.fixture
async def shell(env, tmp_path):
    shell = Shell(env, tmp_path)
    yield shell
    for name in shell.cleanups:
        await shell.steer("delete", name, "--ignore-not-found", "--wait=" + str(name.startswith("pv/")).lower())


@pytest.fixture
def namespace(place):
    return place.rpartition("/")[2]


@pytest.mark.parametrize(("suggestion", "values", "target", "text"), CHANGES, ids=[case[0] for case in CHANGES])
async def test_a_command_changes_its_object(shell, suggestion, values, target, text):
    await shell.create(target)
    had_text = text in await shell.shown(target)
    await shell.steer(*filled(suggestion, *values))
    assert (text in await shell.shown(target)) is not had_text


@pytest.mark.parametrize(("suggestion", "values", "target"), CREATIONS, ids=[case[0] for case in CREATIONS])
async def test_a_command_creates_its_object(shell, suggestion, values, target):
    path = shell.file("htpasswd", "ann:secret")
    await shell.steer(*(argument.replace("HTPASSWD_FILE", path) for argument in filled(suggestion, *values)))
    await shell.steer("delete", target, "--wait=false")


@pytest.mark.parametrize(("suggestion", "value", "target"), CHECKS, ids=[case[0] for case in CHECKS])
async def test_a_command_describes_its_object(shell, suggestion, value, target):
    await shell.create(target)
    assert target.partition("/")[2] in await shell.steer(*filled(suggestion, value))


async def test_the_api_services_are_listed(shell):
    assert "v1.apps" in await shell.steer(*filled("why: steer get apiservices"))


async def test_a_pull_secret_is_created(shell):
    arguments = filled("why: steer create secret docker-registry {} --docker-server SERVER", "pull")
    await shell.steer(*arguments, "--docker-username", "USER", "--docker-password", "PASSWORD")
    assert "dockerconfigjson" in await shell.shown("secret/pull")


async def test_a_certificate_is_replaced(shell, cluster, namespace):
    certificate, key = (str(cluster.folder / name) for name in ("admin.crt", "admin.key"))
    arguments = filled("why: steer create secret tls {} -n {} --cert FILE --key FILE", "tls", namespace)
    arguments[-3], arguments[-1] = certificate, key
    await shell.steer(*arguments)
    replacement = await shell.steer(*arguments, "--dry-run=client", "-o", "yaml")
    assert "secret/tls" in await shell.steer("apply", "-f", shell.file("tls.yaml", replacement))


@pytest.mark.parametrize(
    "resource", ["pods", "leases.coordination.k8s.io", "certificatesigningrequests.certificates.k8s.io"]
)
async def test_a_missing_right_is_granted(shell, env, namespace, resource):
    user = f"--as=system:serviceaccount:{namespace}:robot"
    question = ["why", "create", resource, user, "-o", "json"]
    answer = json.loads(await shell.steer(*question))
    for command in answer["command"].split(" && "):
        await shell.steer(*shlex.split(command)[1:])
    assert "yes" in await shell.steer("auth", "can-i", "create", resource, user)


async def test_a_deleted_object_is_restored(shell):
    await shell.steer("create", "configmap", "settings", "--from-literal", "mode=plain")
    await shell.steer("delete", "configmap/settings")
    output = await shell.steer("why", "configmap/settings")
    assert "recreates ConfigMap settings" in output
    await shell.steer(*advised(output, "why: steer undo {}"))
    assert "plain" in await shell.shown("configmap/settings")
