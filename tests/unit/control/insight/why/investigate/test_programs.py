"""Errors in the words of real programs get a cause only if a fact about the container confirms it."""

import json
import re

import pytest

from steersman_common.network.networkpolicies import INTERNAL_NETWORK
from steersman_common.nodes.inspections import ListSockets, MeasurePod, Socket, Sockets
from tests.unit.control.insight.why.situations import RUNNING, VOLUMES, env, failing
from tests.unit.control.insight.why.world import crashed, pod

NON_ROOT = {"securityContext": {"runAsUser": 101}}
EGRESS = """
    apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: closed}
    spec: {podSelector: {}, policyTypes: [Egress]}
"""


def mount(volume, path, **more):
    return {"volumeMounts": [{"name": volume, "mountPath": path, **more}]}


READ_ONLY_ROOT = {"securityContext": {"readOnlyRootFilesystem": True}}
# An error and its exit code, the settings that confirm it, and the cause.
CONFIRMED = [
    ("sh: app: not found", 127, env(PATH="/opt/bin:$PATH"), "path-overridden"),
    ("open /app/x: read-only file system", 1, READ_ONLY_ROOT, "read-only-root"),
    ("open /app/x: read-only file system", 1, mount("data", "/app", readOnly=True), "read-only-mount"),
    ("open /app/x: permission denied", 1, mount("data", "/app") | NON_ROOT, "volume-permission"),
    ("open /app/mime.types: no such file", 1, mount("files", "/app"), "file-not-in-volume"),
    ("open /etc/app.yml: no such file", 1, mount("files", "/app"), "wrong-mount-path"),
    ("open /etc/app: is a directory", 1, mount("files", "/etc/app"), "directory-instead-of-file"),
    ("KeyError: 'DB_HOST'", 1, {"envFrom": [{"prefix": "APP_", "configMapRef": {"name": "env"}}]}, "variable-misnamed"),
    ("API_KEY must be set", 1, env(API_KEY=""), "variable-empty"),
    ("invalid port $(PORT)", 1, {"args": ["--port=$(PORT)"]}, "variable-not-expanded"),
]


def answer_to(log, container=(), exit_code=1, **replies):
    world = failing(log, container, crashed(exit_code))
    world.agents.replies[ListSockets] = replies.get("sockets")
    world.agents.replies[MeasurePod] = replies.get("load")
    return world.why("Pod", "web")


@pytest.mark.parametrize(("log", "exit_code", "container", "code"), CONFIRMED)
def test_a_cause_needs_the_setting_that_it_blames(log, exit_code, container, code):
    answer = answer_to(log, container, exit_code)
    assert (answer.code, answer.undecided) == (code, False)
    assert answer_to(log, {}, exit_code).code != code


@pytest.mark.parametrize("name", ["error", "locked", "connect", "timeout", "refused", "unauthorized", "mysql", "warn"])
@pytest.mark.parametrize(("log", "exit_code", "container", "code"), CONFIRMED)
def test_the_name_of_a_path_decides_nothing(log, exit_code, container, code, name):
    renamed = json.loads(re.sub(r"/app\b(?!\.)", f"/{name}", json.dumps([log, container])))
    assert answer_to(*renamed, exit_code).code == code


@pytest.mark.parametrize(
    ("log", "exit_code", "code"),
    [
        ("Error: container's runAsUser breaks non-root policy", 128, "run-as-non-root"),
        ("exec container process `/app/run`: Exec format error", 1, "exec-format-error"),
        ("bash: line 1: psql: command not found", 127, "program-not-found"),
        ("bash: line 1: psql: command not found", 1, "container-exits"),
        ("error: user: not found", 1, "program-error"),
        ("error: the plugin has an exec format error", 1, "program-error"),
    ],
)
def test_a_program_that_cannot_run_needs_the_runtimes_words_or_the_shells_exit_code(log, exit_code, code):
    assert answer_to(log, exit_code=exit_code).code == code


@pytest.mark.parametrize(
    ("sockets", "code"),
    [
        (Sockets(), "connects-to-localhost"),
        (Sockets((Socket("TCP", "0.0.0.0", 5432),)), "container-exits"),
        (None, "container-exits"),
    ],
)
def test_localhost_is_blamed_only_if_the_node_saw_the_port_closed(sockets, code):
    assert answer_to("Error: connect ECONNREFUSED 127.0.0.1:5432", sockets=sockets).code == code


@pytest.mark.parametrize(("failed", "code"), [({"api.example.test": 1}, "host-not-found"), ({}, "container-exits")])
def test_a_host_name_is_blamed_only_if_the_node_saw_its_lookup_fail(failed, code):
    assert answer_to("getaddrinfo ENOTFOUND api.example.test", load={"failed_lookups": failed}).code == code


@pytest.mark.parametrize(
    ("log", "container"),
    [
        ("/app/x: error while loading shared libraries: libssl.so.1.1: cannot open", {}),
        ('mkdir() "/var/cache/nginx/a" failed (13: Permission denied)', NON_ROOT),
        ("chown: changing ownership of '/data': Operation not permitted", NON_ROOT),
        ("sysctl: /proc/sys/vm/max_map_count: Read-only file system", READ_ONLY_ROOT),
        ("Error: ENOENT: no such file or directory, open '/app/a.json'", mount("scratch", "/app")),
        ("write /data/a: no space left on device", mount("data", "/data")),
        ("write /dev/shm/a: no space left on device", {}),
        ("KeyError: 'USER_ID'", {}),
        ("unknown flag: --lisen", {"args": ["--lisen=80"]}),
    ],
)
def test_an_error_that_nothing_confirms_is_quoted(log, container):
    answer = answer_to(log, container)
    is_marked = log.startswith(("Error:", "KeyError:"))
    assert answer.code == ("program-error" if is_marked else "container-exits")
    assert log in answer.cause


SERVERS_ERROR = 'could not open file "/var/lib/db/16384": Read-only file system'


@pytest.mark.parametrize(
    ("prefix", "code"),
    [
        ("psycopg2.errors.InternalError: ", "program-error"),
        ("pq: ", "container-exits"),
        ("500 Internal Server Error: ", "container-exits"),
    ],
)
def test_a_servers_answer_does_not_blame_the_clients_files(prefix, code):
    assert answer_to(prefix + SERVERS_ERROR, READ_ONLY_ROOT).code == code


def test_a_servers_answer_does_not_blame_the_clients_addresses():
    answer = answer_to("got status 500: dial tcp 127.0.0.1:6379: connection refused", sockets=Sockets())
    assert answer.code == "container-exits"


@pytest.mark.parametrize(("server", "code"), [({}, "container-exits"), (READ_ONLY_ROOT, "read-only-root")])
def test_an_error_that_the_server_logs_too_is_checked_against_the_server(server, code):
    world = failing(f"job 7 failed: {SERVERS_ERROR}", READ_ONLY_ROOT | env(DB="db:5432"))
    assert "pod/web" in world.why("Pod", "web").remedy
    world.put(pod("db", ready=True, labels={"app": "db"}, container=server))
    world.logs["db"] = [f"2026-01-01 11:59:58.120 UTC [51] ERROR:  {SERVERS_ERROR}"]
    answer = world.why("Pod", "web")
    assert answer.code == code
    assert re.search("pod/db|logs db", answer.remedy)


@pytest.mark.parametrize(
    ("log", "container", "innocent"),
    [
        ("error in /etc/app/app.yml: missing key db", mount("files", "/etc/app"), "does not exist"),
        ("fatal: user www not found in /etc/passwd", {}, "exists neither"),
        ("error: table USER_DATA not found", {}, "variable"),
        ("/etc/local.yml not found, using defaults\nfatal: the licence has expired", {}, "local.yml"),
        ("open /cache: no such file\nrebuilding\nfatal: the licence has expired", {}, "/cache"),
        ("cache error: cold start\n1\n2\n3\n4\n5", {}, "exits with the error"),
        ("FATAL: permission denied for table users", NON_ROOT, "user 101"),
        ("fatal: database is locked", mount("data", "/data"), "same volume"),
        ("fatal: cannot write /data/x", mount("data", "/data"), "readOnly"),
        ("dial tcp 10.9.9.9:5432: connection refused", {}, "exits with the error"),
    ],
)
def test_a_similar_error_does_not_get_that_cause(log, container, innocent):
    answer = failing(log, container).why("Pod", "web")
    assert answer.undecided or innocent not in answer.cause


def test_a_host_alias_explains_a_refused_connection_to_its_address():
    aliases = [{"ip": "127.0.0.9", "hostnames": ["db"]}]
    world = failing("wget: can't connect to remote host (127.0.0.9): Connection refused", hostAliases=aliases)
    assert world.why("Pod", "web").code == "wrong-host-alias"


def test_an_egress_policy_explains_a_timeout_outside_the_cluster():
    world = failing("dial tcp 192.0.2.9:443: i/o timeout", status={"podIP": "10.0.0.1"})
    world.put(EGRESS)
    assert world.why("Pod", "web").code == "network-policy-blocks"


def test_a_file_that_only_an_init_container_has_leads_to_its_mount():
    init = {"name": "fetch", "image": "fetch", **mount("scratch", "/work")}
    world = failing("open /work/model: no such file", initContainers=[init], volumes=VOLUMES[2:])
    assert world.why("Pod", "web").code == "volume-not-mounted"


def test_a_lock_leads_to_the_pod_that_shares_the_claim():
    world = failing("fatal: /data/db is locked", mount("data", "/data"))
    world.put(pod("other", ready=True, container=mount("data", "/srv"), volumes=VOLUMES[1:2]))
    assert world.why("Pod", "web").code == "lock-held"


def test_an_undeclared_port_leads_to_the_container_that_has_it():
    world = failing("httpd: bind: Address already in use", {"args": ["-p", "8080"]}, hostNetwork=True)
    world.agents.replies[ListSockets] = Sockets((Socket("TCP", "0.0.0.0", 8080, container="proxy"),))
    assert world.why("Pod", "web").code == "port-in-use"


@pytest.mark.parametrize(("expected", "differs"), [("new-horse", True), ("old-horse", False)])
def test_passwords_are_compared_but_not_shown(expected, differs):
    world = failing("password authentication failed", env(DB="db:5432", DB_PASSWORD="old-horse"))
    world.put(pod("db", ready=True, labels={"app": "db"}, container=env(POSTGRES_PASSWORD=expected)))
    answer = world.why("Pod", "web")
    assert (answer.code == "wrong-password", "horse" in answer.cause) == (differs, False)


@pytest.mark.parametrize(("looked_up", "undecided"), [([], True), (["db.default.svc"], False)])
def test_a_broken_service_explains_a_silent_wait_only_if_the_program_tries_it(looked_up, undecided):
    world = failing("", env(DB="db:3306") | {"readinessProbe": {"tcpSocket": {"port": 80}}}, RUNNING)
    world.agents.replies[MeasurePod] = {"services": looked_up}
    world.later(60)
    answer = world.why("Pod", "web")
    assert ("Service db has no port 3306" in answer.cause, answer.undecided) == (True, undecided)


@pytest.mark.parametrize(
    ("log", "cause"),
    [
        ("cache not found\nloading", "before the application has opened port 80"),
        ("Listening on port 3000", "set up for port 3000"),
        ("Running on http://127.0.0.1:80", "only on localhost"),
    ],
)
def test_the_output_of_a_killed_run_tells_a_slow_start_from_a_wrong_address(log, cause):
    world = failing(log, {"livenessProbe": {"tcpSocket": {"port": 80}}}, crashed(137))
    world.event("Pod", "web", "Unhealthy", "Liveness probe failed: connection refused", container="c")
    world.event("Pod", "web", "Killing", "Container c failed liveness probe, will be restarted", container="c")
    assert cause in world.why("Pod", "web").cause


@pytest.mark.parametrize(
    ("selector", "code"),
    [
        ("{}", "internal-network"),
        ("{matchLabels: {app: db}}", "host-not-found"),
    ],
)
def test_an_internal_network_explains_why_an_outside_name_does_not_resolve(selector, code):
    world = failing("getaddrinfo ENOTFOUND api.example.test")
    world.agents.replies[MeasurePod] = {"failed_lookups": {"api.example.test": 9}}
    policy = EGRESS.replace("podSelector: {}", f"podSelector: {selector}")
    world.put(policy.replace("name: closed", f"name: closed, annotations: {{{INTERNAL_NETWORK}: 'true'}}"))
    assert world.why("Pod", "web").code == code
    world.logs["web"] = []
    world.put(pod(state=RUNNING, ready=True))
    assert ("internal network" in str(world.why("Pod", "web"))) == (code == "internal-network")
