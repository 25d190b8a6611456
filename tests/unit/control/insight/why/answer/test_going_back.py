"""Going back, by an undo or by pointing a tag back, is advised only if the workload ran without failing before."""

import pytest

from steersman.clock import rfc3339
from steersman_control.images.names import NamedImage
from steersman_control.insight.why.answer import questions
from steersman_control.insight.why.cluster.view import Tag
from steersman_control.registry import REGISTRY
from tests.unit.control.insight.why.situations import OWNED, deployed
from tests.unit.control.insight.why.world import Scene, crashed, node, pod, texts

AGENT = "node:node-1"
OLD = "sha256:" + "a" * 64
NEW = "sha256:" + "b" * 64
CONTAINER = {"image": "web:v1", "envFrom": [{"configMapRef": {"name": "app"}}]}
PROBE = {"readinessProbe": {"httpGet": {"path": "/", "port": 80}}}


class Web:
    """A Deployment with one pod, a ConfigMap and a tag."""

    def __init__(self):
        self.world = Scene()
        self.tag = None
        self.world.put(node())
        self.configure("plain")
        deployed(self.world, "web:v1", 1)

    def configure(self, mode):
        self.world.put({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "app"}, "data": {"MODE": mode}})

    def rebuild(self, kept=(OLD,)):
        earlier = NamedImage("docker.io/library/web", "v1", OLD, replaced=rfc3339(self.world.now))
        self.tag = Tag(NamedImage("docker.io/library/web", "v1", NEW, by="bob", history=(earlier,)), kept)

    def run(self, name, seconds, digest=OLD, restarts=0, container=()):
        running = {"running": {"startedAt": rfc3339(self.world.now)}}
        status = {"state": running, "restartCount": restarts, "imageID": f"docker.io/library/web@{digest}"}
        self.world.put(pod(name, status, ready=True, container=CONTAINER | dict(container), **OWNED), AGENT)
        self.world.event("Pod", name, "Started", "Started container c", warning=False)
        self.world.change("Deployment", "web", "deployment-controller", status={"readyReplicas": 1})
        self.world.later(seconds)

    def crash(self, name, digest=OLD):
        status = crashed(1) | {"imageID": f"docker.io/library/web@{digest}"}
        self.world.put(pod(name, status, container=CONTAINER, **OWNED), AGENT)
        self.world.change("Deployment", "web", "deployment-controller", status={"readyReplicas": 0})
        self.world.logs[name] = ["fatal: no plan gold"]

    def replace_with_crashing_pod(self, digest=OLD):
        self.world.delete("Pod", "web-1-a", AGENT)
        self.crash("web-1-b", digest)

    def why(self):
        view = self.world.view()
        view.find_tag = lambda _namespace, _name: self.tag
        return questions.answer(view, REGISTRY.find(kind="Deployment"), "default", "web")


RUNS = [
    pytest.param({"seconds": 30}, True, id="ran"),
    pytest.param({"seconds": 2, "container": PROBE}, True, id="passed-its-probe"),
    pytest.param({"seconds": 600, "restarts": 1}, True, id="recovered"),
    pytest.param({"seconds": 2}, False, id="briefly-ready"),
    pytest.param({"seconds": 30, "restarts": 1}, False, id="between-crashes"),
]


@pytest.mark.parametrize(("run", "is_advised"), RUNS)
def test_an_undo_needs_a_run_before_the_change(run, is_advised):
    web = Web()
    web.run("web-1-a", **run)
    web.configure("turbo")
    web.replace_with_crashing_pod()
    assert web.why().command.startswith("steer undo") == is_advised


def test_an_undo_is_not_advised_if_no_pod_had_started():
    web = Web()
    web.world.later(1)
    web.configure("turbo")
    web.crash("web-1-a")
    assert "undo" not in web.why().answer


@pytest.mark.parametrize(("run", "is_advised"), RUNS)
def test_pointing_a_tag_back_needs_a_run_of_the_earlier_image(run, is_advised):
    web = Web()
    web.run("web-1-a", **run)
    web.rebuild()
    web.replace_with_crashing_pod(NEW)
    answer = web.why()
    assert (answer.command == "steer image rollback web:v1 --to aaaaaaaaaaaa") == is_advised
    assert any("bob changed the image of tag web:v1" in detail.text for detail in answer.details) == is_advised


def test_a_tag_is_suspected_when_a_container_restarts_with_the_new_image():
    web = Web()
    web.run("web-1-a", 600)
    web.rebuild()
    web.crash("web-1-a", NEW)
    assert "image rollback" in web.why().command


def test_a_tag_is_no_suspect_if_the_workload_has_never_run_the_earlier_image():
    web = Web()
    web.rebuild()
    web.crash("web-1-a", NEW)
    assert "tag" not in texts(web.why())


def test_a_tag_is_no_suspect_if_the_earlier_image_had_begun_to_fail():
    web = Web()
    web.run("web-1-a", 600)
    web.crash("web-1-a")
    web.rebuild()
    web.replace_with_crashing_pod(NEW)
    assert "tag" not in texts(web.why())


def test_a_tag_is_no_suspect_if_the_new_image_has_worked():
    web = Web()
    web.run("web-1-a", 600)
    web.rebuild()
    web.run("web-1-b", 600, NEW)
    web.replace_with_crashing_pod(NEW)
    assert "tag" not in texts(web.why())


def test_an_edit_is_reverted_before_a_tag_that_other_workloads_may_use():
    web = Web()
    web.run("web-1-a", 600)
    web.rebuild()
    web.configure("turbo")
    web.replace_with_crashing_pod(NEW)
    answer = web.why()
    assert answer.command.startswith("steer undo")
    assert "bob changed the image of tag web:v1" in texts(answer)


def test_an_image_that_is_no_longer_kept_gets_no_command():
    web = Web()
    web.run("web-1-a", 600)
    web.rebuild(kept=())
    web.replace_with_crashing_pod(NEW)
    answer = web.why()
    assert ("no longer keeps" in answer.fix, answer.command) == (True, "")
