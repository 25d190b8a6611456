"""A client that keeps trying a wrong or broken Service has a problem, whatever it logs."""

import pytest

from steersman_common.nodes.inspections import MeasurePod
from steersman_control.insight.why.answer import overview
from steersman_control.insight.why.clues.ignored import IGNORE
from tests.unit.control.insight.why.situations import env
from tests.unit.control.insight.why.world import Scene, crashed, node, pod

DENY_ALL = """
    apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: shut}
    spec: {podSelector: {matchLabels: {app: db}}, policyTypes: [Ingress]}
"""


def client_of(service, namespace="default", container=(), selects="db"):
    """A ready client, and a Service with a ready pod."""
    world = Scene()
    world.put(node())
    world.put({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}})
    metadata = {"name": service, "namespace": namespace}
    spec = {"selector": {"app": selects}, "ports": [{"port": 5432, "protocol": "TCP"}]}
    world.put({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec})
    server = pod("db", ready=True, labels={"app": "db"}, status={"podIP": "10.0.0.1"})
    server["metadata"]["namespace"] = namespace
    world.put(server)
    status = {"podIP": "10.0.0.2"}
    world.put(pod("client", ready=True, labels={"app": "client"}, container=dict(container), status=status))
    return world


def fails_to_resolve(world, *hosts, retried=True):
    load = {"failed_lookups": dict.fromkeys(hosts, 8), "retried": hosts if retried else ()}
    world.agents.replies[MeasurePod] = load


def listing(world):
    return overview.answer(world.view(), "default", lambda: False)


@pytest.mark.parametrize(
    ("host", "service"),
    [
        ("database", "database-service"),
        ("db", "db-service"),
        ("databse", "database"),
        ("redis", "redis-master"),
        ("postgres", "shop-postgresql"),
        ("backend-svc", "backend-service"),
        ("shop-mongodb-headless", "shop-mongodb"),
        ("release-superset-postgresql", "release-postgresql"),
        ("puppetserver-postgresql", "puppet-postgresql"),
    ],
)
@pytest.mark.parametrize("log", [[], ["Connection failed"] * 3, ["Verbindung fehlgeschlagen"] * 3])
def test_lookups_that_nearly_match_a_service_are_a_problem(host, service, log):
    world = client_of(service)
    world.logs["client"] = log
    fails_to_resolve(world, "telemetry.example.test", host)
    answer = world.why("Pod", "client")
    assert (answer.state, answer.code) == ("wrong", "not-found")
    assert answer.cause.endswith(f"(did you mean {service}?)")
    assert listing(world).state == "wrong"


@pytest.mark.parametrize(
    ("host", "service"),
    [
        ("statsd", "database"),
        ("metadata", "metabase"),
        ("jaeger-agent", "datadog-agent"),
        ("shop-statsd", "shop"),
        ("shard-2", "shard-1"),
        ("api.example.test", "api"),
        ("service", "db-service"),
    ],
)
def test_other_failing_lookups_are_a_note_and_the_list_does_not_deny_them(host, service):
    world = client_of(service)
    fails_to_resolve(world, host)
    answer = listing(world)
    assert answer.state == "fine"
    assert answer.notes
    assert "no problems" not in answer.answer


def test_a_clients_own_service_is_not_what_it_meant():
    world = client_of("redis-exporter", selects="client")
    fails_to_resolve(world, "redis")
    assert world.why("Pod", "client").state == "fine"


def test_lookups_that_have_stopped_are_no_problem():
    world = client_of("database-service")
    fails_to_resolve(world, "database", retried=False)
    assert world.why("Pod", "client").state == "fine"


def test_an_agent_of_the_previous_release_shows_only_a_note():
    world = client_of("database-service")
    world.agents.replies[MeasurePod] = {"failed_lookups": {"database": 8}}
    answer = world.why("Pod", "client")
    assert (answer.state, answer.code) == ("fine", "not-found")


def test_lookups_of_a_deleted_service_are_a_problem():
    world = client_of("database")
    world.delete("Service", "database")
    fails_to_resolve(world, "database")
    assert world.why("Pod", "client").state == "wrong"


def test_intended_lookups_can_be_ignored():
    world = client_of("database-service")
    fails_to_resolve(world, "database")
    world.change("Pod", "client", metadata={"annotations": {IGNORE: "failed-lookups"}})
    assert world.why("Pod", "client").state == "fine"


def test_a_service_in_another_namespace_is_named_only_to_those_who_may_read_it():
    world = client_of("database", "accounting")
    fails_to_resolve(world, "database")
    answer = world.why("Pod", "client")
    assert (answer.state, answer.cause.endswith("only in accounting")) == ("wrong", True)
    world.forbidden_namespaces = {"accounting"}
    answer = world.why("Pod", "client")
    assert (answer.state, b"accounting" in answer.encode()) == ("fine", False)


def test_the_host_name_of_a_problem_is_shown_only_to_those_who_may_exec():
    world = client_of("db-service")
    fails_to_resolve(world, "hunter2-db")
    world.agents.forbidden = {"pods/exec"}
    answer = world.why("Pod", "client")
    assert (answer.state, b"hunter2" in answer.encode()) == ("wrong", False)


def looks_up(world, *, retried):
    names = ["database.default.svc"]
    world.agents.replies[MeasurePod] = {"services": names, "retried": names if retried else ()}


@pytest.mark.parametrize(("retried", "state"), [(True, "wrong"), (False, "fine")])
@pytest.mark.parametrize("code", ["network-policy-blocks", "service-lacks-port", "selector-matches-nothing"])
def test_a_silent_client_of_a_broken_service_has_a_problem_while_it_retries(code, retried, state):
    address = "database:3306" if code == "service-lacks-port" else "database:5432"
    selects = "nothing" if code == "selector-matches-nothing" else "db"
    world = client_of("database", container=env(DB=address), selects=selects)
    if code == "network-policy-blocks":
        world.put(DENY_ALL)
    looks_up(world, retried=retried)
    answer = world.why("Pod", "client")
    assert (answer.state, answer.code) == (state, code)


@pytest.mark.parametrize("variables", [{}, {"DB": "database:5432", "METRICS": "database:9187"}])
def test_a_client_that_looks_up_a_working_service_again_and_again_is_fine(variables):
    world = client_of("database", container=env(**variables))
    looks_up(world, retried=True)
    assert world.why("Pod", "client").state == "fine"


@pytest.mark.parametrize("name", ["cache", "server", "connect", "refused"])
def test_a_broken_service_is_not_blamed_because_its_name_is_a_word_of_the_error(name):
    world = client_of(name, selects="nothing")
    world.put(pod("client", crashed(1)))
    world.logs["client"] = ["error: could not connect to server at 192.0.2.9:5432: connection refused"]
    assert world.why("Pod", "client").code != "selector-matches-nothing"


@pytest.mark.parametrize(
    ("last_line", "retried", "state"),
    [("started", (), "fine"), ("started", None, "wrong"), ("nc: bad address 'cache'", (), "wrong")],
    ids=["got over it", "not measured", "stuck at it"],
)
def test_a_logged_lookup_is_over_if_the_program_continues_without_trying_again(last_line, retried, state):
    world = client_of("cache-service")
    world.logs["client"] = [*["nc: bad address 'cache'"] * 3, last_line]
    world.agents.replies[MeasurePod] = {"failed_lookups": {"cache": 3}, "retried": retried}
    assert world.why("Pod", "client").state == state


def test_the_answer_about_failing_lookups_refers_to_the_log():
    world = client_of("database-service")
    fails_to_resolve(world, "database")
    assert world.why("Pod", "client").log.pod == "client"


@pytest.mark.parametrize("host", ["jaeger", "cache2"])
def test_one_failed_lookup_is_over_even_if_the_program_logs_nothing_afterwards(host):
    world = client_of("cache")
    world.logs["client"] = [f"wget: bad address '{host}'"]
    world.agents.replies[MeasurePod] = {"failed_lookups": {host: 1}, "retried": ()}
    assert world.why("Pod", "client").state == "fine"


@pytest.mark.parametrize("host", ["telemetry.example.test", "statsd"])
def test_ignored_lookups_are_no_problem_in_the_log_either(host):
    world = client_of("database", container=env(URL=f"http://{host}"))
    world.logs["client"] = [f"wget: bad address '{host}'"] * 5
    fails_to_resolve(world, host)
    assert world.why("Pod", "client").state == "wrong"
    world.change("Pod", "client", metadata={"annotations": {IGNORE: "failed-lookups"}})
    assert world.why("Pod", "client").state == "fine"


def test_an_ignored_lookup_explains_no_other_error():
    world = client_of("api", selects="client")
    world.logs["client"] = ["ERROR cannot store the order", "wget: bad address 'statsd'"] * 5
    fails_to_resolve(world, "statsd")
    world.change("Pod", "client", metadata={"annotations": {IGNORE: "failed-lookups"}})
    answer = world.why("Pod", "client")
    assert ("cannot store the order" in answer.cause, "statsd" in answer.cause) == (True, False)
    assert listing(world).state == "fine"


def test_a_single_lookup_that_the_program_calls_fatal_is_a_problem():
    world = client_of("cache")
    world.logs["client"] = ["FATAL: getaddrinfo ENOTFOUND cache2"]
    world.agents.replies[MeasurePod] = {"failed_lookups": {"cache2": 1}, "retried": ()}
    assert world.why("Pod", "client").state == "wrong"


def test_the_line_after_an_ignored_traceback_is_no_error():
    world = client_of("database")
    traceback = ["Traceback (most recent call last):", '  File "app.py", line 1', "OSError: bad address 'statsd'"]
    world.logs["client"] = [*traceback, "request served"] * 5
    world.change("Pod", "client", metadata={"annotations": {IGNORE: "failed-lookups"}})
    assert "logs errors" not in world.why("Pod", "client").answer


def test_a_service_can_ignore_the_lookups_of_its_pods():
    world = client_of("api", selects="client")
    world.logs["client"] = ["wget: bad address 'statsd'"] * 5
    fails_to_resolve(world, "statsd")
    assert world.why("Service", "api").state == "wrong"
    world.change("Service", "api", metadata={"annotations": {IGNORE: "failed-lookups"}})
    assert world.why("Service", "api").state == "fine"
