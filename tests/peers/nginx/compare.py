"""Runs nginx and then Envoy on the ports 80 and 443 of the current network namespace, and compares their answers."""

from __future__ import annotations

import asyncio
import datetime as dt
import os
import tempfile
from base64 import b64encode
from contextlib import suppress
from pathlib import Path

from steersman.types import Secret
from steersman.types.ingress import Ingress
from steersman_control.ingress.nginx import globalsettings
from steersman_node.envoy.secrets import Pair, self_signed
from tests.integration.envoy.conftest import Node
from tests.peers.nginx import template
from tests.peers.nginx.cases import SCENARIOS, Request, Scenario, Site
from tests.peers.nginx.wire import SERVICES, Backends, Observation, exchange
from tests.support.patience import PATIENCE_S

TOOLS = Path(__file__).parents[3] / ".tools"
USERS = b"ann:$apr1$saltsalt$LrttParrLPdxvgutaSXWJ0"  # the password is "secret"


def ingress_of(site: Site, number: int) -> Ingress:
    backend = {"service": {"name": site.service, "port": {"number": 80}}}
    rule = {"host": site.host, "http": {"paths": [{"path": site.path, "pathType": site.path_type, "backend": backend}]}}
    annotations = {f"nginx.ingress.kubernetes.io/{name}": value for name, value in site.annotations.items()}
    tls = [{"hosts": [site.host], "secretName": "cert"}] if site.tls else []
    return Ingress.from_dict(
        {
            "metadata": {"name": f"site-{number}", "namespace": "default", "annotations": annotations},
            "spec": {"ingressClassName": "nginx", "rules": [rule], "tls": tls},
        }
    )


async def _ask(scenario: Scenario, backends: Backends) -> list[Observation]:
    async with asyncio.timeout(PATIENCE_S):
        for tls in (False, True):
            probe = Request("ready.test", tls=tls, preface=scenario.requests[0].preface)
            while True:
                with suppress(OSError):
                    if (await exchange(probe, backends))["status"] == "200":
                        break
                await asyncio.sleep(0.02)
    return [await exchange(request, backends) for request in scenario.requests]


async def through_nginx(scenario: Scenario, backends: Backends, pair: Pair, folder: Path) -> list[Observation]:
    configuration = template.render(scenario.sites, scenario.settings, TOOLS, folder).encode()
    for name, data in (("tls.crt", pair.chain), ("tls.key", pair.key), ("users", USERS), ("conf", configuration)):
        (folder / name).write_bytes(data)
    libraries = os.pathsep.join(map(str, TOOLS.glob("lib*/**/lib/*-linux-gnu")))
    nginx = await asyncio.create_subprocess_exec(
        TOOLS / "nginx/usr/sbin/nginx", "-c", folder / "conf", env={"LD_LIBRARY_PATH": libraries}
    )
    try:
        return await _ask(scenario, backends)
    finally:
        with suppress(ProcessLookupError):
            nginx.kill()
        await nginx.wait()


async def through_envoy(scenario: Scenario, backends: Backends, pair: Pair, folder: Path) -> list[Observation]:
    node = Node(folder / "envoy")
    node.ports = {80: 80, 443: 443}
    for name, ports in SERVICES.items():
        node.service(name, *ports)
    node.certificate("cert", pair)
    node.assignments.objects["Secret"]["default/users"] = Secret(data={"auth": b64encode(USERS).decode()})
    ingresses = [ingress_of(site, number) for number, site in enumerate(scenario.sites)]
    node.serve(*ingresses, settings=globalsettings.parse(scenario.settings, lambda _key: None))
    try:
        return await _ask(scenario, backends)
    finally:
        await node.close()


def surprise(request: Request, nginx: Observation, envoy: Observation) -> str | None:
    """Describe an unlisted difference, or a listed one that has gone."""
    keys = [key for key in nginx | envoy if nginx.get(key) != envoy.get(key)]
    if bool(keys) == bool(request.differs):
        return None
    if not keys:
        return f"{request}: no longer differs"
    if keys[0] == "status":
        keys = ["status"]
    lines = [f"    {key}: nginx {str(nginx.get(key))[:150]}, Envoy {str(envoy.get(key))[:150]}" for key in keys]
    return "\n".join([f"{request}: differs", *lines])


async def compare(scenario: Scenario) -> list[str]:
    backends, pair = Backends(), self_signed(dt.datetime.now(dt.UTC))
    await backends.start()
    with tempfile.TemporaryDirectory() as folder:
        nginx = await through_nginx(scenario, backends, pair, Path(folder))
        envoy = await through_envoy(scenario, backends, pair, Path(folder))
    surprises = [surprise(*answers) for answers in zip(scenario.requests, nginx, envoy, strict=True)]
    return [text for text in surprises if text]


def run(name: str) -> list[str]:
    """Return the surprises of a scenario. Call this in a closed network."""
    return asyncio.run(compare(SCENARIOS[name]))
