"""A Compose service's variables are in a Secret. `why` reads them with the caller's rights, and shows no value."""

import pytest

from steersman_cli.compose.releases import _environment
from tests.unit.control.insight.why.situations import OWNED, deployed, env, failing, measured_application, spec
from tests.unit.control.insight.why.world import Scene, crashed, pod

AGENT = "node:node-1"
PASSWORD = "hunter2"
FAULTS = {
    "wrong host": ("bad address 'dbb'", {"DB_HOST": "dbb"}),
    "wrong host in a URL": ("bad address 'dbb'", {"URL": f"postgres://shop:{PASSWORD}@dbb/shop"}),
    "wrong port": ("connect to db:5433: connection refused", {"DB_HOST": "db", "DB_PORT": "5433"}),
    "empty": ("DB_NAME is not set", {"DB_NAME": ""}),
    "misnamed": ("DB_NAME is not set", {"DB_NAEM": "shop"}),
}


def moved_out(values, name="web.env.0123456789"):
    """Return a container's variables as `up` writes them, and their Secret."""
    container = env(PASSWORD=PASSWORD, **values)
    data = _environment.move_out(container, name)
    return container, {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data}


def failing_service(log, values):
    container, secret = moved_out(values)
    world = failing(log, container)
    world.put(secret, "bootstrap")
    return world


@pytest.mark.parametrize("fault", FAULTS)
def test_the_cause_is_that_of_literal_variables(fault):
    log, values = FAULTS[fault]
    literal = failing(log, env(PASSWORD=PASSWORD, **values)).why("Pod", "web")
    answer = failing_service(log, values).why("Pod", "web")
    assert (answer.code, answer.fix) == (literal.code, literal.fix)
    assert PASSWORD.encode() not in answer.encode()


@pytest.mark.parametrize("variable", ["wrong host", "wrong host in a URL"])
def test_a_wrong_host_leads_to_its_variable(variable):
    log, values = FAULTS[variable]
    (name,) = values
    assert f"env[{name}]".encode() in failing_service(log, values).why("Pod", "web").encode()


def test_without_the_right_to_read_secrets_no_value_affects_the_answer():
    answers = set()
    for host in ("dbb", "db"):
        world = failing_service("bad address 'dbb'", {"DB_HOST": host})
        world.forbidden = {"secrets"}
        answers.add(world.why("Pod", "web").encode())
    assert len(answers) == 1


@pytest.mark.parametrize("values", [{"MODE": "turbo"}, {"MODE": "plain", "ADDED": "turbo"}])
def test_a_release_is_suspected_for_the_variable_that_it_has_changed(values):
    world = Scene()
    deployed(world)
    for number, variables in enumerate(({"MODE": "plain"}, values)):
        container, secret = moved_out(variables, f"web.env.{number:010}")
        world.put(secret)
        body = spec()
        body["template"]["spec"]["containers"][0] |= container
        world.change("Deployment", "web", spec=body)
        world.later(30)
    world.put(pod("web-1-a", crashed(1), container=container, **OWNED), AGENT)
    answer = world.why("Deployment", "web")
    assert f"env[{list(values)[-1]}]" in answer.cause.partition("changed Deployment web: ")[2].split(",")[0]
    assert b"turbo" not in answer.encode()
    assert PASSWORD.encode() not in answer.encode()


def test_a_heap_size_in_a_variable_is_compared_with_the_limit():
    container, secret = moved_out({"JAVA_OPTS": "-Xmx2g"})
    world = measured_application(container=container | {"resources": {"limits": {"memory": "1Gi"}}})
    world.put(secret)
    assert b"does not fit into its memory limit" in world.why("Pod", "web").encode()
