"""Checks whether proxy variables apply to the API's address. gRPC (`steer`) and kubectl read them differently."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from steersman import _proxies
from steersman_common.checks.findings import Finding, Status, ok
from steersman_common.images.proxies import is_loopback

CHECK: Final = "proxy"


def grpc_variable(host: str, environment: Mapping[str, str]) -> str:
    """The variable that sends gRPC connections to this host through a proxy, or ""."""
    return "" if is_loopback(host) else _proxies.grpc_variable(host, environment)


def judge_grpc(captured: Mapping[str, str], *, connected: bool) -> list[Finding]:
    """Report the hosts whose gRPC connections go through an HTTP proxy.

    `captured` maps each host to the proxy variable that applies to it. The variable's value is never shown, because it
    may contain a password.
    """
    if not captured:
        return []
    message = f"{next(iter(captured.values()))} sends steer's connections to {', '.join(captured)} through a proxy"
    if connected:
        return [ok(CHECK, message)]
    return [Finding(CHECK, Status.ERROR, f"{message}, and they fail", _exempt("no_proxy", list(captured)))]


def judge_kubectl(host: str, variable: str) -> list[Finding]:
    """Warn that kubectl uses a proxy for a directly reachable host. `variable` is `NO_PROXY` or `no_proxy`."""
    message = (
        f"HTTPS_PROXY sends kubectl's requests to {host} through a proxy, although the address is reachable directly"
    )
    return [Finding(CHECK, Status.WARNING, message, _exempt(variable, [host]))]


def _exempt(variable: str, hosts: list[str]) -> str:
    return f'export {variable}="${variable},{",".join(hosts)}"'
