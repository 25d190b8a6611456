"""Errors in the words of real programs are explained by the container's settings, and only if those prove it."""

import pytest

from steersman_common.network.networkpolicies import INTERNAL_NETWORK
from steersman_common.newdefaults import INTERNAL_NETWORKS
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


@pytest.mark.parametrize(
    ("log", "container", "cause"),
    [
        (
            "Error: container's runAsUser breaks non-root policy",
            {"securityContext": {"runAsUser": 0}},
            "but runAsUser is 0",
        ),
        ("exec container process `/app/run`: Exec format error", {}, "another architecture"),
        ("/app/x: error while loading shared libraries: libssl.so.1.1: cannot open", {}, "library libssl.so.1.1"),
        ("bash: line 1: psql: command not found", {}, "has no program psql"),
        ("sh: ls: not found", mount("scratch", "/bin"), "hides the image's programs"),
        ("sh: ls: not found", env(PATH="/opt/bin:$PATH"), "PATH replaces the image's search path"),
        ('mkdir() "/var/cache/nginx/a" failed (13: Permission denied)', NON_ROOT, "user 101, who may not access"),
        ("bind() to 0.0.0.0:80 failed (13: Permission denied)", NON_ROOT, "a port below 1024"),
        ("chown: changing ownership of '/data': Operation not permitted", NON_ROOT, "capability CHOWN"),
        ("RTNETLINK answers: Operation not permitted", {}, "capability NET_ADMIN"),
        ("sysctl: setting key vm.max_map_count: Read-only file system", {}, "kernel setting"),
        ("fatal: cannot write /data/x", mount("data", "/data", readOnly=True), "mounted with readOnly"),
        ("Error: ENOENT: no such file or directory, open '/app/a.json'", mount("scratch", "/app"), "has no a.json"),
        ("fatal: cannot load /etc/app/app.yml", mount("files", "/config"), "is mounted at /config"),
        ("open /etc/app.yml: is a directory", mount("files", "/etc/app.yml"), "without a subPath"),
        ("write /data/a: no space left on device", mount("data", "/data"), "space or inodes"),
        (
            "KeyError: 'DB_HOST'",
            {"envFrom": [{"prefix": "APP_", "configMapRef": {"name": "env"}}]},
            "named APP_DB_HOST",
        ),
        ("API_KEY must be set", env(API_KEY=""), "whose value is empty"),
        ("invalid port $(PORT)", {"args": ["--port=$(PORT)"]}, "has no variable PORT"),
        ("unknown flag: --lisen", {"args": ["--lisen=80"]}, "rejects its args"),
        ("Error: connect ECONNREFUSED 127.0.0.1:5432", {}, "which is its own pod"),
        (
            "dial tcp 10.9.9.9:5432: i/o timeout",
            env(DB="10.9.9.9:5432"),
            "10.9.9.9, which variable DB sets, does not answer",
        ),
        (
            "getaddrinfo ENOTFOUND api.exmaple.test",
            env(API="https://api.exmaple.test"),
            "in variable API does not resolve",
        ),
        ("mkdir: can't create directory '//.cache': Permission denied", NON_ROOT, "may not access /.cache"),
        ("bind: Cannot assign requested address", {"args": ["-p", "10.1.2.3:80"]}, "not the pod's address"),
        ("mv: can't rename '/data': Device or resource busy", mount("data", "/data"), "is mounted there"),
        ('initdb: error: directory "/data" exists but is not empty', mount("data", "/data"), "has files there"),
        ('[emerg] unknown directive "a" in /etc/app/app.yml:2', mount("files", "/etc/app"), "of ConfigMap files"),
        ("sh: syntax error: unexpected end of file", {"command": ["sh", "-c", "if"]}, "script in the command"),
        ("panic: the licence has expired", {}, 'exits with the error "panic: the licence has expired"'),
    ],
)
def test_an_error_gets_its_cause(log, container, cause):
    answer = failing(log, container).why("Pod", "web")
    assert (cause in answer.cause, answer.undecided) == (True, False), answer.cause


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


def test_an_egress_policy_explains_a_timeout_outside_the_cluster():
    world = failing("dial tcp 192.0.2.9:443: i/o timeout", status={"podIP": "10.0.0.1"})
    world.put(EGRESS)
    assert world.why("Pod", "web").cause.startswith("NetworkPolicy closed blocks the outgoing connections")


def test_a_file_that_only_an_init_container_has_leads_to_its_mount():
    init = {"name": "fetch", "image": "fetch", **mount("scratch", "/work")}
    world = failing("open /work/model: no such file", initContainers=[init], volumes=VOLUMES[2:])
    assert "only container fetch mounts volume scratch" in world.why("Pod", "web").cause


def test_a_lock_leads_to_the_pod_that_shares_the_claim():
    world = failing("fatal: /data/db is locked", mount("data", "/data"))
    world.put(pod("other", ready=True, container=mount("data", "/srv"), volumes=VOLUMES[1:2]))
    assert world.why("Pod", "web").cause.startswith("pod other uses the same volume (claim data)")


def test_an_undeclared_port_leads_to_the_container_that_has_it():
    world = failing("httpd: bind: Address already in use", {"args": ["-p", "8080"]}, hostNetwork=True)
    world.agents.replies[ListSockets] = Sockets((Socket("TCP", "0.0.0.0", 8080, container="proxy"),))
    assert "port 8080 is in use by container proxy" in world.why("Pod", "web").cause


@pytest.mark.parametrize(("expected", "differs"), [("new-horse", True), ("old-horse", False)])
def test_passwords_are_compared_but_not_shown(expected, differs):
    world = failing("password authentication failed", env(DB="db:5432", DB_PASSWORD="old-horse"))
    world.put(pod("db", ready=True, labels={"app": "db"}, container=env(POSTGRES_PASSWORD=expected)))
    cause = world.why("Pod", "web").cause
    assert ("differs" in cause, "horse" in cause) == (differs, False)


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
    ("is_adopted", "selector", "code"),
    [
        ("true", "{}", "internal-network"),
        ("false", "{}", "host-not-found"),
        ("true", "{matchLabels: {app: db}}", "host-not-found"),
    ],
)
def test_an_internal_network_explains_why_an_outside_name_does_not_resolve(is_adopted, selector, code):
    world = failing("getaddrinfo ENOTFOUND api.example.test")
    metadata = {"name": "kube-system", "annotations": {INTERNAL_NETWORKS: is_adopted}}
    world.put({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
    policy = EGRESS.replace("podSelector: {}", f"podSelector: {selector}")
    world.put(policy.replace("name: closed", f"name: closed, annotations: {{{INTERNAL_NETWORK}: 'true'}}"))
    assert world.why("Pod", "web").code == code
    world.logs["web"] = []
    world.put(pod(state=RUNNING, ready=True))
    world.agents.replies[MeasurePod] = {"failed_lookups": {"api.example.test": 9}}
    assert ("internal network" in str(world.why("Pod", "web"))) == (code == "internal-network")
