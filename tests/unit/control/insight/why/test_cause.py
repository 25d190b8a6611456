"""A cause keeps its code, its object and its facts on the way to the objects that depend on it."""

from steersman_control.insight.ref import Ref
from steersman_control.insight.why.answer import overview
from steersman_control.insight.why.cause import Cause, quoted
from tests.unit.control.insight.why.world import Scene, crashed, node, pod

CLAIM = Ref("PersistentVolumeClaim", "shop", "db")
FULL = Cause("volume-full", "{object} is {percent}% full", object=CLAIM, percent=98)


def test_wrapping_keeps_the_root_cause():
    service = Ref("Service", "shop", "db")
    outage = FULL.wrapped("{object} is unreachable: {cause}", object=service)
    assert (outage.code, outage.object, outage.facts["cause"]) == ("volume-full", CLAIM, FULL)
    assert outage.names(service)
    assert str(outage) == "Service db is unreachable: PersistentVolumeClaim db is 98% full"


def test_a_cause_includes_nested_causes_and_not_similar_words():
    assert FULL.wrapped("{cause}, so").wrapped("because {cause}").includes(FULL)
    assert not quoted("other", str(FULL)).includes(FULL)


def test_only_the_topic_becomes_a_pronoun():
    assert FULL.wrapped("{cause} again").sentence(CLAIM) == "it is 98% full again"
    assert FULL.sentence(CLAIM._replace(namespace="other")) == "PersistentVolumeClaim db is 98% full"


def test_braces_in_a_fact_are_kept():
    assert str(quoted("other", "{cause} {0} }").wrapped("said {cause}")) == "said {cause} {0} }"


def test_a_pod_its_service_and_the_list_have_the_same_code():
    scene = Scene()
    scene.put(node())
    scene.put(pod("web", crashed(137, "OOMKilled"), labels={"app": "web"}))
    spec = {"selector": {"app": "web"}, "ports": [{"port": 80}]}
    scene.put({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec})
    (problem,) = overview.answer(scene.view(), "default", lambda: False).problems
    assert {scene.why("Pod", "web").code, scene.why("Service", "web").code, problem.code} == {"out-of-memory"}
