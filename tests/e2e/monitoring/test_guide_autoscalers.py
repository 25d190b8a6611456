"""The guide's three autoscalers take their applications through a release, an idle period and a burst.

Prometheus 3 and the proxy are real, with the intervals that users get. Only the delay before scaling down is shorter
than in the guide. The seconds from the start of the load to new ready pods are printed.
"""

from __future__ import annotations

import http.client
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from ipaddress import ip_address

import pytest
import yaml

from steersman.document import Document
from steersman_lab import cluster, registry_images
from steersman_lab.drill.applications import deployment, service
from tests.e2e.labs import raised
from tests.e2e.monitored.applications import document
from tests.e2e.monitored.programs import default_images
from tests.e2e.raised import Lab, eventually
from tests.support.manual import blocks
from tests.support.patience import PATIENCE_S

pytestmark = [pytest.mark.release, pytest.mark.needs("prometheus3"), pytest.mark.timeout(1800)]

HPA = "autoscaling/v2/HorizontalPodAutoscaler"
STATE = "/metrics/state"  # what the alerts read
IDLE = {"api": 1, "site": 0, "worker": 0}  # the replicas of each application without load
# Every order counts as slow. As with a client library, the histogram has no series until the first one.
SERVER = r"""
mkdir -p /tmp/www/cgi-bin; cd /tmp/www/cgi-bin; touch /tmp/orders; echo 0 >/tmp/jobs; echo hello >../index.html
cat >order <<'END'
#!/bin/sh
echo >>/tmp/orders
printf 'Content-Type: text/plain\r\n\r\nThank you\n'
END
cat >metrics <<'END'
#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n# TYPE request_seconds histogram\n'
orders=$(wc -l </tmp/orders)
[ $orders = 0 ] || printf 'request_seconds_bucket{path="/",le="%s"} %s\n' 0.5 0 1.0 $orders +Inf $orders
case $HOSTNAME in broker-*) echo "queue_length{queue=\"mail\"} $(cat /tmp/jobs)" ;; esac
END
chmod +x order metrics
trap exit TERM; httpd -f -p 8080 -h /tmp/www & wait
"""
SCRAPED = {"prometheus.io/scrape": "true", "prometheus.io/port": "8080", "prometheus.io/path": "/cgi-bin/metrics"}


def application(name: str, replicas: int, *, is_scraped: bool = False) -> list[Document]:
    workload = deployment(name, replicas, SERVER)
    workload["spec"]["template"]["metadata"]["annotations"] = SCRAPED if is_scraped else {}
    return [workload, service(name)]


def ingress(name: str) -> Document:
    backend = {"service": {"name": name, "port": {"number": 80}}}
    rule = {"host": f"{name}.example", "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]}}
    return document("networking.k8s.io/v1", "Ingress", name, spec={"rules": [rule]})


def autoscalers_of_the_guide() -> list[Document]:
    examples = [yaml.safe_load(block.text) for block in blocks("docs/guides/autoscale.md") if block.language == "yaml"]
    autoscalers = [example for example in examples if example.get("kind") == "HorizontalPodAutoscaler"]
    for autoscaler in autoscalers:
        autoscaler["spec"]["behavior"] = {"scaleDown": {"stabilizationWindowSeconds": 20}}
    return autoscalers


@pytest.fixture(scope="module")
def monitored(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with raised("z", 1, 1, tmp_path_factory.mktemp("guide"), "--offline") as lab:
        registry_images.push_missing(cluster.access(lab.topology), default_images())
        lab.steer("monitoring", "install")
        lab.apply(*application("api", 3, is_scraped=True), ingress("api"), *application("site", 1), ingress("site"))
        lab.apply(*application("broker", 2, is_scraped=True), *application("worker", 1))
        yield lab


def status_of(address: str, name: str) -> int:
    with closing(http.client.HTTPConnection(address, timeout=3)) as connection:
        connection.request("GET", "/cgi-bin/order" if name == "api" else "/", headers={"Host": f"{name}.example"})
        return connection.getresponse().status


@contextmanager
def burst(lab: Lab, address: str) -> Iterator[None]:
    """Fill the queue with 30 jobs, and send requests to both web applications."""
    stop = threading.Event()

    def send(name: str, pause_s: float) -> None:
        while not stop.wait(pause_s):
            with suppress(OSError, http.client.HTTPException):
                status_of(address, name)

    def report_jobs(jobs: int) -> None:
        for broker in lab.ready_pods("default", "app=broker"):
            lab.in_pod("default", broker.name, f"echo {jobs} >/tmp/jobs")

    clients = [threading.Thread(target=send, args=client) for client in (("api", 0.5), ("site", 0.1))]
    for client in clients:
        client.start()
    try:
        report_jobs(30)
        yield
    finally:
        stop.set()
        for client in clients:
            client.join()
    report_jobs(0)


def ready(lab: Lab, name: str) -> int:
    return len(lab.ready_pods("default", f"app={name}"))


def release(lab: Lab, *names: str) -> None:
    for name in names:
        lab.steer("rollout", "restart", f"deployment/{name}")
    for name in names:
        lab.steer("rollout", "status", f"deployment/{name}")


def wait_until_idle(lab: Lab) -> None:
    def is_idle() -> bool:
        for name, replicas in IDLE.items():
            status = lab.client.get(HPA, name, "default")["status"]
            states = {condition["type"]: condition["status"] for condition in status.get("conditions", ())}
            assert (states.get("ScalingActive"), len(lab.pods("default", f"app={name}"))) == ("True", replicas), status
        return True

    eventually(is_idle, "every application has its fewest pods, and a metric", within=3 * PATIENCE_S, every=2)


def seconds_until_scaled_up(lab: Lab, began: float) -> dict[str, int]:
    seconds: dict[str, int] = {}

    def have_new_pods() -> bool:
        for name, replicas in IDLE.items():
            if name not in seconds and ready(lab, name) > replicas:
                seconds[name] = round(time.monotonic() - began)
        assert seconds.keys() == IDLE.keys()
        return True

    eventually(have_new_pods, "every application has new pods", within=2 * PATIENCE_S, every=0.5)
    return seconds


def test_release_idle_period_and_burst(monitored: Lab, capsys: pytest.CaptureFixture[str]) -> None:
    lab = monitored
    status = eventually(lambda: lab.client.get("ingresses", "site", "default")["status"]["loadBalancer"], "an address")
    address = status["ingress"][0]["ip"]
    assert ip_address(address).is_loopback
    lab.apply(*autoscalers_of_the_guide())
    wait_until_idle(lab)
    assert lab.run("why").returncode == 0, lab.run("why").stdout
    release(lab, "site", "worker")  # at zero

    began = time.monotonic()
    assert status_of(address, "site") == 503
    with burst(lab, address):
        seconds = seconds_until_scaled_up(lab, began)
        with capsys.disabled():
            print(f"\nseconds from load to new pods: {seconds}")
        eventually(lambda: status_of(address, "site") == 200, "the site answers")
        eventually(lambda: ready(lab, "worker") == 3, "one worker for ten jobs, although two pods report them")
    release(lab, *IDLE)  # the new pods of the api never get a request
    wait_until_idle(lab)

    lab.steer("scale", "deployment/broker", "--replicas", "0")
    problem = 'name="worker",state="wrong",reason="CannotScale"'
    eventually(lambda: problem in lab.page(STATE), "the stranded worker's autoscaler is a problem", every=2)
    eventually(lambda: "nothing exports the metric" in lab.run("why", "deployment/worker").stdout, "why tells", every=2)
