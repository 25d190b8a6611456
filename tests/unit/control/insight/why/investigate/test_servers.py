"""The answer about a client that logs errors leads to the server that has a problem."""

import pytest

from steersman_common.nodes.inspections import MeasurePaths, PathFault
from steersman_control.insight.why.answer import overview
from tests.unit.control.insight.why.situations import env
from tests.unit.control.insight.why.world import Scene, above_evidence, crashed, node, pod

READ_ONLY = "ERROR cannot open /data/temp.rdb for saving: Read-only file system"
RELAYED = "redis.exceptions.ResponseError: store:6379 has disabled writes after an error with its snapshot"


def with_server(error, *, server_log=READ_ONLY, namespace="default", state=None):
    """A client that repeats an error, and a ready server that cannot write its files."""
    world = Scene()
    world.put(node())
    world.put({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}})
    spec = {"selector": {"app": "store"}, "ports": [{"port": 6379}], "clusterIP": "10.96.0.7"}
    world.put(
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "store", "namespace": namespace}, "spec": spec}
    )
    container = {"securityContext": {"readOnlyRootFilesystem": True}}
    server = pod("store-0", ready=True, labels={"app": "store"}, container=container)
    server["metadata"]["namespace"] = namespace
    world.put(server)
    settings = env(STORE=f"store.{namespace}:6379")
    world.put(pod("client", state, on="node-2", ready=state is None, labels={"app": "client"}, container=settings))
    world.logs |= {"client": [error] * 3, "store-0": [server_log] * 3}
    return world


@pytest.mark.parametrize("state", [None, crashed(1)], ids=["ready", "crashing"])
@pytest.mark.parametrize("error", [RELAYED, "ERROR write to store:6379 was rejected"])
def test_the_answer_has_the_servers_cause_and_the_command_that_explains_it(error, state):
    world = with_server(error, state=state)
    answer = world.why("Pod", "client")
    assert (answer.state, answer.command) == ("wrong", "steer why pod/store-0 -n default")
    assert world.why("Pod", "store-0").cause in above_evidence(answer)


@pytest.mark.parametrize("state", [None, crashed(1)], ids=["ready", "crashing"])
def test_the_list_shows_the_client_as_a_consequence_of_its_server(state):
    (problem,) = overview.answer(with_server(RELAYED, state=state).view(), "", lambda: False).problems
    assert "client" in [effect.object.name for effect in problem.problems]


def test_an_error_with_another_address_keeps_its_state_and_its_fix():
    error = "ERROR 503 response from http://mail.example.test"
    expected = with_server(error, server_log="saved").why("Pod", "client")
    answer = with_server(error).why("Pod", "client")
    assert (answer.state, answer.cause, answer.remedy) == (expected.state, expected.cause, expected.remedy)
    assert "store-0" in above_evidence(answer)


@pytest.mark.parametrize(
    "error",
    [
        "ERROR cannot store the order",
        "ERROR sqlite3.OperationalError: no such table: users",
        "ERROR 401 Unauthorized from the payment provider",
        "redis.exceptions.ResponseError: MISCONF Errors writing the snapshot, so writes are disabled",
    ],
)
def test_an_error_of_unknown_origin_keeps_its_state_and_gets_conditional_advice(error):
    answer = with_server(error).why("Pod", "client")
    assert (answer.state, answer.command) == ("fine", "steer why pod/store-0 -n default")
    assert answer.fix.startswith("if the error comes from Service store")


def test_a_server_that_only_repeats_errors_is_quoted_but_makes_no_problem():
    answer = with_server(RELAYED, server_log="ERROR background saving failed").why("Pod", "client")
    assert (answer.state, "background saving failed" in above_evidence(answer)) == ("fine", True)


def test_a_healthy_server_is_not_mentioned():
    answer = with_server(RELAYED, server_log="saved").why("Pod", "client")
    assert (answer.state, "store-0" in above_evidence(answer)) == ("fine", False)


def test_a_client_without_errors_is_fine():
    assert with_server("request served").why("Pod", "client").state == "fine"


def test_the_way_leads_through_a_server_that_is_a_client_itself():
    world = with_server(RELAYED)
    world.put(
        "{apiVersion: v1, kind: Service, metadata: {name: api}, spec: {selector: {app: client}, ports: [port: 80]}}"
    )
    world.put(pod("front", ready=True, container=env(API="http://api")))
    world.logs["front"] = ["ERROR status 500 from http://api/cart"] * 3
    assert world.why("Pod", "front").command == "steer why pod/client -n default"


def test_a_server_in_another_namespace_is_named_only_to_those_who_may_read_it():
    world = with_server(RELAYED.replace("store:", "store.data:"), namespace="data")
    assert world.why("Pod", "client").command == "steer why pod/store-0 -n data"
    world.forbidden_namespaces = {"data"}
    assert b"store-0" not in world.why("Pod", "client").encode()


def test_a_client_that_times_out_is_told_about_lost_large_packets():
    world = with_server("wget: error: download timed out", server_log="saved")
    world.agents.replies[MeasurePaths] = {"node-1": PathFault("large packets are lost", "lower the MTU")}
    answer = world.why("Pod", "client")
    assert (answer.state, answer.cause, answer.remedy) == ("wrong", "large packets are lost", "lower the MTU")


@pytest.mark.parametrize("state", [None, crashed(1)], ids=["ready", "crashing"])
def test_the_error_of_a_crashing_server_is_not_stated_as_the_clients(state):
    world = with_server("error: connection to store:6379 refused", server_log="FATAL: cannot parse config", state=state)
    world.put(pod("store-0", crashed(1), labels={"app": "store"}))
    answer = world.why("Pod", "client")
    assert answer.cause.startswith("its server, pod store-0, fails: ")
    log = [detail.text for detail in answer.details if detail.kind == "log"]
    assert log[-2:] == ["(from pod store-0)", "FATAL: cannot parse config"]


def test_a_chain_of_crashes_names_the_last_server_once_and_labels_each_log():
    world = with_server("error: connection to store:6379 refused", server_log="FATAL: bad config", state=crashed(1))
    world.put(pod("store-0", crashed(1), labels={"app": "store"}))
    world.put(
        "{apiVersion: v1, kind: Service, metadata: {name: api}, spec: {selector: {app: client}, ports: [port: 80]}}"
    )
    world.put(pod("front", crashed(1), container=env(API="http://api")))
    world.logs["front"] = ["error: connection to api:80 refused"]
    answer = world.why("Pod", "front")
    assert (answer.cause.count("fails: "), "pod store-0" in answer.cause) == (1, True)
    labels = [detail.text for detail in answer.details if detail.text.startswith("(from pod")]
    assert labels == ["(from pod client)", "(from pod store-0)"]


def test_a_server_that_is_ready_between_crashes_heads_the_list():
    world = with_server(RELAYED, server_log="bye")
    server = pod("store-0", ready=True, labels={"app": "store"})
    server["status"]["containerStatuses"][0] |= crashed(1) | {
        "state": server["status"]["containerStatuses"][0]["state"]
    }
    world.put(server)
    (problem,) = overview.answer(world.view(), "", lambda: False).problems
    assert problem.object.name == "store-0"
