"""`steer why` without an object."""

from __future__ import annotations

from collections import Counter
from unittest import mock

import pytest

from steersman.types import Event
from steersman_common.nodes.inspections import ListSockets, Socket, Sockets
from steersman_control.insight.health import health_of
from steersman_control.insight.why.answer import overview
from steersman_control.insight.why.cluster.source import StateSource
from tests.unit.control.insight.why.situations import OWNER, WEB, deployed, service, site
from tests.unit.control.insight.why.world import Scene, crashed, node, pod, waiting

SERVICE = "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 80}]}}"


def broken() -> Scene:
    world = Scene()
    world.put(node())
    owner = {**OWNER, "name": "web-1", "uid": deployed(world)}
    reader = {"envFrom": [{"secretRef": {"name": "db"}}]}
    no_secret = waiting("CreateContainerConfigError", 'secret "db" not found')
    world.put(pod("web-1-a", no_secret, container=reader, labels=WEB, owner=owner))
    world.put(pod("migrate", no_secret, container=reader))
    world.put(SERVICE)
    world.put("{apiVersion: v1, kind: Service, metadata: {name: kube-dns, namespace: kube-system}, spec: {}}")
    for name in ("crash-1", "crash-2"):
        world.put(pod(name, crashed(1)))
    world.put(pod("healthy", ready=True))
    return world


def test_consequences_are_grouped_under_their_cause_and_equal_symptoms_are_not() -> None:
    answer = overview.answer(broken().view(), "", lambda: False)
    assert (answer.state, answer.answer.partition(".")[0]) == ("wrong", "Found 3 problems in the cluster")
    secret, *crashes = answer.findings
    assert "Secret db does not exist" in secret.text
    assert "steer edit deployment/web -n default" in secret.text
    assert [finding.object for finding in secret.findings] == ["pod/migrate in default", "service/web in default"]
    assert [finding.object for finding in crashes] == ["pod/crash-1 in default", "pod/crash-2 in default"]


def test_each_problem_has_its_three_parts() -> None:
    secret = overview.answer(broken().view(), "", lambda: False).problems[0]
    assert (secret.severity, secret.object.name, len(secret.findings)) == ("critical", "web", 2)
    assert secret.problem.startswith("Deployment default/web has 0 of")
    assert secret.cause == "Secret db does not exist in namespace default"
    assert secret.details[0].text.startswith("Deployment web: containers[c].envFrom")
    assert (secret.fix, secret.command) == ("create it, or change the name", "steer edit deployment/web -n default")


def test_a_lost_node_comes_before_its_pods() -> None:
    world = Scene()
    world.put(node(ready=False))
    lost = {"conditions": [{"type": "Ready", "status": "False", "reason": "NodeNotReady"}]}
    world.put(pod("a", status=lost))
    (problem,) = overview.answer(world.view(), "", lambda: False).findings
    assert (problem.object, [finding.object for finding in problem.findings]) == ("node/node-1", ["pod/a in default"])


def test_an_incomplete_check_does_not_say_that_all_is_well() -> None:
    world = broken()
    assert overview.answer(world.view(), "", lambda: True).state == "unknown"
    world.forbidden = {"pods", "deployments", "services"}
    answer = overview.answer(world.view(), "", lambda: False)
    assert answer.state == "unknown"
    assert "pods" in answer.hidden
    assert answer.answer.startswith("You may not list the pods in")
    world = broken()
    world.put("{apiVersion: v1, kind: Namespace, metadata: {name: other}}")
    assert overview.answer(world.view(), "other", lambda: False).state == "fine"


def with_two_services(address: str, second_target: int | str) -> Scene:
    """A Deployment that listens on port 8080, behind the Services `first` and `second`."""
    world = Scene()
    world.put(node())
    owner = {**OWNER, "name": "web-1", "uid": deployed(world, replicas=1)}
    world.change("Deployment", "web", status={"readyReplicas": 1})
    world.put(pod("web-1-a", ready=True, labels=WEB, owner=owner))
    world.agents.replies[ListSockets] = Sockets((Socket("TCP", address, 8080),))
    for name, target in (("first", 8080), ("second", second_target)):
        world.put({**service(WEB, target), "metadata": {"name": name}})
    return world


def test_a_workload_names_the_service_through_which_it_is_unreachable() -> None:
    answer = with_two_services("0.0.0.0", 80).why("Deployment", "web").answer
    assert "unreachable through Service second because Service second's port 80 routes to port 80" in answer


@pytest.mark.parametrize(
    ("address", "target", "root", "consequences"),
    [
        ("0.0.0.0", 80, "service/second", ["deployment/web", "ingress/site"]),
        ("127.0.0.1", 8080, "deployment/web", ["service/first", "service/second", "ingress/site"]),
    ],
)
def test_a_port_fault_is_listed_once(address: str, target: int, root: str, consequences: list[str]) -> None:
    world = with_two_services(address, target)
    world.put(
        """
        apiVersion: networking.k8s.io/v1
        kind: Ingress
        metadata: {name: site}
        spec: {ingressClassName: steersman, defaultBackend: {service: {name: second, port: {number: 80}}}}
        """
    )
    (problem,) = overview.answer(world.view(), "", lambda: False).findings
    assert problem.object == f"{root} in default"
    assert [finding.object for finding in problem.findings] == [f"{name} in default" for name in consequences]
    assert not any("because" in finding.text for finding in problem.findings)


def test_a_namespace_that_is_being_deleted_is_no_problem() -> None:
    world = broken()
    status = {"conditions": [{"type": "NamespaceFinalizersRemaining", "status": "False"}]}
    world.change("Namespace", "default", metadata={"deletionTimestamp": "2026-01-01T12:00:00Z"}, status=status)
    assert overview.answer(world.view(), "", lambda: False).state == "waiting"


def many(count: int) -> Scene:
    """Healthy pods, each behind its own Service."""
    world = Scene()
    world.put(node())
    world.agents.replies[ListSockets] = Sockets((Socket("TCP", "0.0.0.0", 8080),))
    for name in map("web-{}".format, range(count)):
        world.put(pod(name, ready=True, labels={"app": name}))
        world.put({**service({"app": name}, 8080), "metadata": {"name": name}})
    return world


def test_nodes_are_asked_about_many_objects_at_once() -> None:
    world = many(300)
    answer = overview.answer(world.view(), "", lambda: world.agents.round_trips > 100)
    assert answer.answer.startswith("Found no problems in the cluster. Checked 602 objects and their pods.")
    assert (
        len(world.agents.asked) == len(set(world.agents.asked)) == 901
    )  # each pod's load and sockets, each Service, the node


def test_slow_nodes_do_not_hide_the_problems_that_objects_show() -> None:
    world = many(20)
    assert overview.answer(world.view(), "", lambda: world.agents.round_trips > 0).state == "unknown"
    world = many(20)
    world.put(pod("worker", crashed(1)))
    answer = overview.answer(world.view(), "", lambda: world.agents.round_trips > 0)
    assert [problem.object.name for problem in answer.problems] == ["worker"]
    assert "no time to ask the nodes about" in answer.answer


def test_a_list_is_read_once_also_without_an_index(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(StateSource, "keys", lambda *_: None)  # as after any write during the answer
    world = many(50)
    world.event("Pod", "web-0", "Started", "started", warning=False)
    with (
        mock.patch.object(StateSource, "page", autospec=True, side_effect=StateSource.page) as page,
        mock.patch.object(Event, "decode", wraps=Event.decode) as decode,
    ):
        overview.answer(world.view(), "", lambda: False)
    assert max(Counter(call.args[1:] for call in page.call_args_list).values()) == 1
    assert decode.call_count == 1


def test_a_problem_that_only_a_log_shows_is_listed_once() -> None:
    world = with_two_services("0.0.0.0", 8080)
    world.logs["web-1-a"] = ["wget: bad address 'collector'"]
    (problem,) = overview.answer(world.view(), "", lambda: False).problems
    assert (problem.object.name, problem.cause) == ("web", world.why("Deployment", "web").cause)


def test_an_ingress_that_only_some_nodes_serve_is_listed() -> None:
    world = site()
    for number in (1, 2):
        world.put(node(f"node-{number}", podCIDR=f"10.0.{number}.0/24"))
    world.put("""
        apiVersion: networking.k8s.io/v1
        kind: NetworkPolicy
        metadata: {name: team}
        spec: {podSelector: {}, policyTypes: [Ingress], ingress: [from: [podSelector: {}]]}
    """)
    (problem,) = overview.answer(world.view(), "", lambda: False).problems
    assert (problem.object.name, problem.cause) == ("shop", world.why("Ingress", "shop").cause)


@pytest.mark.parametrize(
    "document",
    [
        "{apiVersion: v1, kind: ConfigMap, metadata: {name: a, finalizers: [a/b], deletionTimestamp: '2026-01-01T12:00:00Z'}}",
        "{apiVersion: v1, kind: PersistentVolume, metadata: {name: a}, spec: {}, status: {phase: Failed}}",
    ],
)
def test_a_problem_of_any_kind_is_listed(document: str) -> None:
    world = Scene()
    world.put(document)
    assert [problem.object.name for problem in overview.answer(world.view(), "", lambda: False).problems] == ["a"]


def test_a_failed_job_is_a_note_once_a_later_one_has_succeeded() -> None:
    world, metadata = Scene(), {"name": "c", "uid": "c"}
    world.put(
        {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {**metadata}, "spec": {"schedule": "0 0 * * *"}}
    )
    owners = [{"apiVersion": "batch/v1", "kind": "CronJob", "controller": True, **metadata}]
    for name, outcome in (("old", "Failed"), ("new", "Complete")):
        world.later(60)
        status = {"conditions": [{"type": outcome, "status": "True"}]}
        job = {"metadata": {"name": name, "ownerReferences": owners}, "spec": {}, "status": status}
        world.put({"apiVersion": "batch/v1", "kind": "Job", **job})
    answer = overview.answer(world.view(), "", lambda: False)
    assert (answer.problems, [note.object.name for note in answer.notes]) == ((), ["old"])


def test_the_list_reads_a_limited_number_of_logs_and_says_so(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(overview, "MAX_LOGS", 2)
    world = Scene()
    world.put(node())
    for number in range(5):
        world.put(pod(f"quiet-{number}", ready=True))
    view = world.view()
    view.read_log = read_log = mock.Mock(return_value=[])
    assert "The logs of 3 of them were not read" in overview.answer(view, "", lambda: False).answer
    assert read_log.call_count == 2


def test_an_object_that_cannot_be_examined_hides_no_other_problem(monkeypatch):
    examination = overview.examination

    def failing(view, key, document, *, thorough):
        if key.name == "odd":
            raise KeyError(key.name)
        return examination(view, key, document, thorough=thorough)

    monkeypatch.setattr(overview, "examination", failing)
    world = Scene()
    world.put(pod("odd", ready=True))
    world.put(pod("web", crashed(1)))
    problems = overview.answer(world.view(), "", lambda: False).problems
    assert [(problem.object.name, problem.state) for problem in problems] == [("web", "wrong"), ("odd", "unknown")]


def test_each_object_is_judged_once(monkeypatch: pytest.MonkeyPatch) -> None:
    judged = []

    def counted(resource, document, cluster):
        judged.append(document["metadata"]["name"])
        return health_of(resource, document, cluster)

    monkeypatch.setattr("steersman_control.insight.health.health_of", counted)
    world = Scene()
    world.put(pod("web", crashed(1)))
    overview.answer(world.view(), "default", lambda: False)
    assert judged.count("web") == 1


@pytest.mark.parametrize(("forbidden", "start"), [(set(), "Namespace shpo does not exist"), ({"namespaces"}, "Found")])
def test_a_namespace_is_called_missing_only_if_that_is_known(forbidden: set[str], start: str) -> None:
    world = Scene()
    world.put(node())
    world.forbidden = forbidden
    assert overview.answer(world.view(), "shpo", lambda: False).answer.startswith(start)
