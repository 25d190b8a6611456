"""Faults that no examiner knows: the answer shows the evidence, says how sure it is, and respects the caller's rights."""

import base64

import pytest

from steersman.clock import rfc3339
from steersman_common.nodes.inspections import ListSockets, MeasurePod, Socket, Sockets
from steersman_control.insight.why.answer import overview
from steersman_control.registry import REGISTRY
from tests.unit.control.insight.why.situations import OWNER, RUNNING, WEB, deployed, measured_application, service, spec
from tests.unit.control.insight.why.world import START, Scene, above_evidence, crashed, node, pod, texts, waiting

AGENT = "node:node-1"


def listing(world):
    return overview.answer(world.view(), "", lambda: False)


def configured(kind, *values):
    """A pod that crashes after bob gave a key these values, and carol made a harmless edit."""
    world = Scene()
    for value in values:
        data = {"MODE": base64.b64encode(value.encode()).decode() if kind == "Secret" else value}
        world.put({"apiVersion": "v1", "kind": kind, "metadata": {"name": "app"}, "data": data}, "user:bob")
        world.later(30)
    world.change(kind, "app", "user:carol", metadata={"labels": {"team": "a"}})
    source = {"secretRef" if kind == "Secret" else "configMapRef": {"name": "app"}}
    world.put(pod(state=crashed(1), container={"envFrom": [source]}), AGENT)
    return world


def test_the_change_before_the_trouble_comes_first_but_is_not_called_the_cause():
    world = configured("ConfigMap", "plain", "turbo")
    for answer in (world.why("Pod", "web"), listing(world).problems[0]):
        assert answer.cause.startswith("not known, but 30s ago, bob changed ConfigMap app: data.MODE: plain -> turbo")
        assert (answer.undecided, answer.patch) == (True, None)


def test_a_reverted_change_is_not_suspected():
    assert "plain -> turbo" not in configured("ConfigMap", "plain", "turbo", "plain").why("Pod", "web").cause


def test_without_a_history_the_error_leads_to_the_setting():
    world = configured("ConfigMap", "turbo")
    world.logs["web"] = ["fatal: turbo is not supported"]
    assert "ConfigMap app: data.MODE=turbo" in above_evidence(world.why("Pod", "web"))


@pytest.mark.parametrize("kind", ["ConfigMap", "Secret"])
@pytest.mark.parametrize("deleted", [False, True])
def test_hidden_objects_do_not_affect_an_answer(kind, deleted):
    worlds = configured(kind, "plain", "turbo"), configured(kind, "other", "other")
    if deleted:
        worlds[0].delete(kind, "app")
    for world in worlds:
        world.logs["web"], world.forbidden = ["error: MODE turbo"], {f"{kind.lower()}s"}
    assert len({texts(world.why("Pod", "web")) + texts(listing(world)) for world in worlds}) == 1


def test_a_secrets_key_is_named_without_its_values():
    world = configured("Secret", "plain", "turbo")
    world.logs["web"] = ["error: invalid MODE"]
    answer = world.why("Pod", "web")
    assert "Secret app: data.MODE" in above_evidence(answer)
    assert not any(
        text in answer.encode() for value in (b"plain", b"turbo") for text in (value, base64.b64encode(value))
    )


def rollout(on="node-1", **container):
    """A Deployment whose old pod works, and whose new pod crashes or has no node."""
    world = Scene()
    world.put(node())
    owner = {**OWNER, "name": "web-1", "uid": deployed(world, "app:1", 1)}
    world.put(pod("old", ready=True, labels=WEB, owner=owner, container={"image": "app:1", **container}), AGENT)
    world.later(30)
    world.change("Deployment", "web", spec=spec("app:2", 1))
    newer = world.view().get("ReplicaSet", "default", "web-1") | {"spec": spec("app:2", 1)}
    identity = {"name": "web-2", "uid": "new"}
    world.put(newer | {"metadata": newer["metadata"] | identity}, "deployment-controller")
    world.put(
        pod("new", crashed(1), on, labels=WEB, owner=OWNER | identity, container={"image": "app:2", **container}), AGENT
    )
    return world


@pytest.mark.parametrize(
    "need", [{"ports": [{"containerPort": 80, "hostPort": 80}]}, {"resources": {"requests": {"cpu": "2"}}}]
)
def test_an_update_is_not_blamed_when_old_pods_are_in_its_way(need):
    answer = rollout("", **need).why("Deployment", "web")
    assert ("maxUnavailable" in answer.fix, "image" in answer.cause, answer.patch) == (True, False, None)


def test_a_new_pod_that_is_slow_to_start_does_not_prove_its_template_wrong():
    world = rollout()
    world.change("Pod", "new", status={"containerStatuses": [{"name": "c", **waiting("ContainerCreating")}]})
    world.later(600)
    assert world.why("Deployment", "web").undecided


def test_a_working_replica_shows_the_difference_and_proves_the_patch():
    world = rollout()
    answer = world.why("Deployment", "web")
    assert "pod old works, and this pod differs in spec.containers[c].image: app:1 -> app:2" in texts(answer)
    assert answer.patch.changes == ("spec.template.spec.containers[c].image: app:2 -> app:1",)
    world.delete("Pod", "old")
    assert world.why("Deployment", "web").patch is None


@pytest.mark.parametrize(("log", "undecided"), [([], True), (["cannot connect to web:80"], False)])
def test_a_failing_dependency_is_the_cause_only_if_the_error_names_it(log, undecided):
    world = Scene()
    world.put(service(WEB))
    world.put(pod("server", crashed(137, "OOMKilled"), labels=WEB))
    world.put(pod("client", crashed(1), container={"env": [{"name": "URL", "value": "http://web:80/"}]}))
    world.logs["client"] = log
    answer = world.why("Pod", "client")
    assert "Service web is unreachable: container c was OOM-killed" in answer.cause
    assert answer.undecided == undecided


def test_failing_lookups_come_before_the_probe():
    world = Scene()
    world.put(pod(state=RUNNING, container={"args": ["--db=dbb"], "readinessProbe": {"tcpSocket": {"port": 80}}}))
    world.agents.replies[MeasurePod] = {"failed_lookups": {"dbb": 9}}
    world.later(60)
    problem = listing(world).problems[0]
    assert problem.cause.startswith("Service dbb does not exist")
    assert "args[0]" in above_evidence(problem)


def test_a_new_boot_id_explains_a_restart_and_is_no_problem():
    world = Scene()
    for boot in "ab":
        world.put(node() | {"status": node()["status"] | {"nodeInfo": {"bootID": boot}}}, AGENT)
        world.later(5)
    ended = {"exitCode": 143, "startedAt": rfc3339(START), "finishedAt": rfc3339(START)}
    world.put(pod(state={"restartCount": 2, "lastState": {"terminated": ended}}, ready=True))
    assert world.why("Pod", "web").cause == "node node-1 rebooted 5s ago"
    assert not listing(world).problems


@pytest.mark.parametrize(
    "settings",
    [
        {"clusterIP": "None", "ports": [{"port": 1234}]},
        {"ports": [{"name": "http", "port": 80}, {"name": "metrics", "port": 9090}]},
        {"selector": {"role": "standby"}},
        {"selector": {}},
    ],
)
def test_an_unused_port_or_service_is_a_note(settings):
    world = measured_application(service=settings)
    world.agents.replies[ListSockets] = Sockets((Socket("TCP", "0.0.0.0", 80),))
    assert (listing(world).state, world.why("Service", "web").severity) == ("fine", "info")


def test_a_service_without_pods_is_an_alarm_once_a_program_needs_it():
    world = measured_application(service={"selector": {"role": "standby"}}, container={"args": ["--server=web:80"]})
    assert world.why("Service", "web").severity == "critical"


def test_a_claim_that_nothing_mounts_is_a_note():
    world = Scene()
    world.put(pod(ready=True, volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]))
    assert listing(world).notes[0].cause == "no container mounts volume v (PersistentVolumeClaim data)"


def test_a_reader_of_pods_learns_nothing_about_other_objects():
    quiet, busy = (configured("ConfigMap", "plain", value) for value in ("plain", "web:81"))
    for document in (
        node(),
        node(unschedulable=True),
        service(WEB),
        service(WEB) | {"metadata": {"name": "db", "namespace": "b"}},
    ):
        busy.put(document)
    busy.delete("Service", "web")
    answers = set()
    for world in (quiet, busy):
        world.logs["web"] = ["cannot connect to web:80 or db.b.svc:81"]
        world.forbidden = {resource.plural for resource in REGISTRY.by_prefix.values()} - {"pods"}
        answer = world.why("Pod", "web")
        answers.add((texts(answer), answer.hidden, answer.looked_at))
    assert len(answers) == 1


def test_no_part_of_a_secret_is_shown_as_a_port_or_through_an_annotation():
    world = configured("Secret", "web:4711")
    world.change(
        "Secret", "app", metadata={"annotations": {"kubectl.kubernetes.io/last-applied-configuration": "4711"}}
    )
    world.put(service(WEB))
    assert b"4711" not in world.why("Pod", "web").encode()


def test_a_cordon_is_not_suspected_of_a_crash():
    world = Scene()
    for document in (node(), node(unschedulable=True), pod(state=crashed(1))):
        world.put(document)
    assert "Node" not in world.why("Pod", "web").answer


def test_a_setting_that_cannot_reach_a_pod_is_not_suspected():
    world = Scene()
    owner = {**OWNER, "name": "web-1", "uid": deployed(world)}
    world.change("Deployment", "web", spec=spec(revisionHistoryLimit=5))
    world.put(pod(state=crashed(1), labels=WEB, owner=owner), AGENT)
    assert "revisionHistoryLimit" not in world.why("Deployment", "web").cause


@pytest.mark.parametrize(
    ("log", "severity"),
    [(["bad address 'db'"], "warning"), (["error: 404"] * 2, "info"), (["WARN bad address 'db'"], "")],
)
def test_a_ready_pod_is_harmed_only_if_its_error_names_a_real_fault(log, severity):
    world = measured_application()
    world.logs["web"] = log
    assert world.why("Service", "web").severity == severity
