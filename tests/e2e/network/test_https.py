"""A lab in the test world gets certificates from pebble through its real proxies, and renews them under a new leader."""

from __future__ import annotations

import json
from ipaddress import ip_address
from typing import Any

import pytest

from steersman_lab import cluster, faults
from steersman_lab.topology import Topology
from tests.e2e.hosts.workstation import workstation
from tests.e2e.raised import STEER, eventually
from tests.support.ports import free_ports
from tests.world import NGINX_PAGE, names
from tests.world.pebble import pebble

pytestmark = pytest.mark.release

MEMBERS = "3"
LIFETIME_S = 60
NGINX = "nginx.ingress.kubernetes.io"


def gateway_objects() -> list[dict[str, Any]]:
    """A Gateway without an HTTP listener."""
    listener = {"name": "https", "port": 443, "protocol": "HTTPS", "hostname": "gateway.example"}
    listener["tls"] = {"certificateRefs": [{"name": "gateway-tls"}]}
    specs = {
        "Gateway": {"gatewayClassName": "steersman", "listeners": [listener]},
        "HTTPRoute": {"parentRefs": [{"name": "web"}], "rules": [{"backendRefs": [{"name": "web", "port": 80}]}]},
    }
    return [
        {"apiVersion": "gateway.networking.k8s.io/v1", "kind": kind, "metadata": {"name": "web"}, "spec": spec}
        for kind, spec in specs.items()
    ]


def test_certificates_are_issued_served_and_renewed_by_a_new_leader(tmp_path) -> None:
    [grpc_port] = free_ports(1)
    # The Gateway is created first, and gets the pool's first address. The Ingresses share the second.
    gateway_address = Topology("any", 1, 1, grpc_port).balancer_addresses.partition("-")[0]
    address = str(ip_address(gateway_address) + 1)
    with workstation() as station:
        world, server_pem = station.world, station.world.directory / "server.pem"
        options = {"listen": names.WORKSTATION_ADDRESS, "validate_at": (address, 80), "command": world.command}
        with pebble(tmp_path, (server_pem, server_pem), lifetime_s=LIFETIME_S, **options) as ca:
            name, root = station.new_lab(), tmp_path / "root.crt"
            flags = ("--acme-email=admin@example.com", f"--acme-directory=https://{names.ACME}:{ca.port}/dir")
            station.lab_up(
                name,
                "--control",
                MEMBERS,
                "--nodes",
                "1",
                f"--grpc-port={grpc_port}",
                *(f"--control-flag={flag}" for flag in flags),
            )
            world.run("curl", "-fo", root, f"https://{names.ACME}:{ca.management_port}/roots/0")
            record = json.dumps({"host": "gateway.example", "addresses": [gateway_address]})
            world.run("curl", "-fd", record, f"http://127.0.0.1:{ca.dns_management_port}/add-a")

            def steer(*arguments: str, stdin: str = "") -> str:
                return station.output(STEER, "--cluster", name, *arguments, stdin=stdin)

            def fetch(host: str, write_out: str = "%{http_code}") -> str:
                """The page and curl's `write_out`, if the certificate is valid."""
                server = gateway_address if host == "gateway.example" else address
                argv = ("--cacert", root, "--resolve", f"{host}:443:{server}", "-w", write_out, f"https://{host}/")
                done = world.run("curl", "-s", "-m", "5", *argv, check=False)
                return "" if done.returncode else done.stdout

            def serial(host: str) -> str:
                return fetch(host, "%{certs}").partition("Serial Number:")[2].partition("\n")[0]

            steer("create", "deployment", "web", "--image", "nginx")
            steer("expose", "deployment", "web", "--port", "80")
            steer(
                "apply", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": gateway_objects()})
            )
            eventually(lambda: NGINX_PAGE.strip() in fetch("gateway.example"), "the Gateway has its certificate")

            guarded = {
                "open": ("force-ssl-redirect=true",),
                "auth": ("auth-type=basic", "auth-secret=users", "auth-url=http://web.default.svc.cluster.local/none"),
                "office": ("whitelist-source-range=192.0.2.0/24",),
                "moved": ("permanent-redirect=https://www.example.com",),
            }
            for host, settings in guarded.items():
                rule = f"--rule={host}.example/*=web:80,tls={host}-tls"
                steer("create", "ingress", host, rule, *(f"--annotation={NGINX}/{text}" for text in settings))
            for host in guarded:
                answer = eventually(lambda host=host: fetch(f"{host}.example"), f"{host} has its certificate")
                assert answer.endswith("200") == (host == "open"), "the annotations still apply to other paths"

            before = {host: serial(host) for host in ("gateway.example", "open.example")}
            assert all(before.values())
            topology = cluster.load(name)
            leader = json.loads(steer("cluster", "status", "-o", "json"))["leader"]
            faults.kill_service(topology, topology.host(leader), "control")
            for host, previous in before.items():
                eventually(
                    lambda host=host, previous=previous: serial(host) not in ("", previous),
                    f"{host} is renewed",
                    2 * LIFETIME_S,
                )
            assert ca.count("There are now 2 accounts") == 0
