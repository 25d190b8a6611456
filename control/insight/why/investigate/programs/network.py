"""Explains a connection that fails because of the address that a pod uses. `dependencies.py` checks the other end."""

from __future__ import annotations

import re
from contextlib import suppress
from ipaddress import ip_address, ip_network
from typing import Final

from control.insight.ref import Ref
from control.insight.why.cause import Cause
from control.insight.why.clues import errors, graph
from control.insight.why.cluster.view import View
from control.insight.why.explanation import Explanation, Field
from control.insight.why.fixes import Fix
from control.insight.why.investigate.programs.failure import Failure
from control.insight.why.observe.network import connections, hostnames
from steersman.types import Node, Pod, Service
from steersman_common.nodes.inspections import Sockets

_ADDRESS: Final = re.compile(
    r"(?<![\w.])(\d{1,3}(?:\.\d{1,3}){3}|localhost|::1)(?![\w.])(?:\]?:|\D{1,12}port )?(\d{1,5})?"
)
_PORT: Final = re.compile(r"(?:localhost|127\.0\.0\.1)[: ](\d{1,5})")
FAILED: Final = ("refused", "timed out", "timeout", "no route", "unreachable", "can't connect", "cannot connect")
LOOPBACK_NAMES: Final = ("localhost", "127.0.0.1")


def explain(failure: Failure) -> Explanation | None:
    if host := errors.unresolved_host(failure.line):
        return _unresolved(failure, host)
    if failure.says("assign requested address", "eaddrnotavail") and failure.says("bind", "listen"):
        return _not_own(failure)
    matches = _ADDRESS.findall(failure.line)
    if not (matches and failure.says(*FAILED, "could not connect", "failed to connect")):
        return None
    host, port = matches[-1]  # Go gives the local address first
    for alias in failure.pod.spec.host_aliases:
        if alias.ip == host and alias.hostnames:
            cause = Cause(
                "wrong-host-alias",
                "the pod's hostAliases send {hostname} to {address}, where {container} cannot connect",
                hostname=alias.hostnames[0],
                address=host,
                container=failure,
            )
            return failure.because(cause, "correct or remove that entry of hostAliases", Field("hostAliases"))
    for proxy in failure.settings:
        name = proxy.name.lower()
        if "_proxy" in name and "no_proxy" not in name and host in proxy.value:
            cause = Cause(
                "proxy-unreachable",
                "{setting} sends the requests of {container} to a proxy at {host}, which does not answer",
                setting=proxy.title,
                container=failure,
                host=host,
            )
            return failure.because(cause, "correct or remove the proxy, or list the host in no_proxy", proxy.field)
    if host in ("localhost", "::1") or host.startswith("127."):
        return _loopback(failure, port)
    with suppress(ValueError):  # it only looks like an address
        return _foreign_address(failure, str(ip_address(host)), port)
    return None


def _not_own(failure: Failure) -> Explanation | None:
    """Explain a program that listens on an address that its pod does not have."""
    own = ("0.0.0.0", failure.pod.status.pod_ip, "::1", *LOOPBACK_NAMES)
    values = " ".join(setting.value for setting in failure.settings if not setting.is_secret)
    for text in (failure.line, values):
        addresses = {address for address, _ in _ADDRESS.findall(text)}.difference(own)
        if len(addresses) == 1 and (setting := failure.setting_with(address := addresses.pop())):
            cause = Cause(
                "wrong-listen-address",
                "{container} cannot listen on {address}, which {setting} sets, because it is not the pod's address",
                container=failure,
                address=address,
                setting=setting.title,
            )
            return failure.because(cause, "listen on 0.0.0.0 instead", setting.field)
    return None


def _unresolved(failure: Failure, host: str) -> Explanation | None:
    """Explain a name that is not the cluster's. `hostnames.py` has the reasons for those that are."""
    if hostnames.place_of(failure.view, host, failure.pod.namespace):
        return None
    setting = failure.setting_with(host)
    cause = Cause(
        "host-not-found",
        "the host name {host}{in_setting} does not resolve",
        host=host,
        in_setting=f" in {setting.title}" if setting else "",
    )
    text = "correct the name, or check that the nodes' DNS servers know it"
    return failure.because(cause, text, *([setting.field] if setting else []))


def _loopback(failure: Failure, port: str) -> Explanation | None:
    view = failure.view
    pod = failure.pod
    statuses = (status for status in pod.status.container_statuses if status.name != failure.container.name)
    is_init = failure.container in pod.spec.init_containers
    if pod.spec.host_network or not (is_init or all(status.ready for status in statuses)):
        return None  # the server may be the container that is not ready
    setting = next(filter(None, map(failure.setting_with, LOOPBACK_NAMES)), None)
    if not port and setting and not setting.is_secret:
        port = next(iter(_PORT.findall(setting.value)), "")
    (sockets,) = view.nodes.sockets([pod], lambda _pod: [])
    if isinstance(sockets, Sockets) and any(str(socket.port) == port for socket in sockets.listening):
        return None  # it has come up since
    fields = [setting.field] if setting else []
    address = f"localhost{port and ':'}{port}"
    if is_init and any(str(entry.container_port) == port for other in pod.spec.containers for entry in other.ports):
        cause = Cause(
            "init-waits-for-container",
            "{container} waits for {address}, whose container starts only after the init containers",
            container=failure,
            address=address,
        )
        return failure.because(cause, "make that container an init container with restartPolicy: Always", *fields)
    servers = (
        entry for entry in view.list(Service, pod.namespace) if port in [str(own.port) for own in entry.spec.ports]
    )
    host = next((f"the name of Service {entry.name}" for entry in servers), "the name of the server's Service")
    cause = Cause(
        "connects-to-localhost",
        "{container} connects to {address}, which is its own pod, and nothing listens there",
        container=failure,
        address=address,
    )
    text = f"use {host} instead of localhost{f' in {setting.title}' if setting else ''}"
    if len(pod.spec.containers) > 1:
        text = f"use the port on which the pod's other container listens, or {text}"
    return failure.because(cause, text, *fields)


def _foreign_address(failure: Failure, address: str, port: str) -> Explanation | None:
    """Explain an address that a NetworkPolicy blocks, or that a setting has although nothing in the cluster does."""
    view = failure.view
    setting = failure.setting_with(address)
    if not (view.may_list(Service, "") and view.may_list(Pod, "")):
        return None
    owners = [
        service for service in view.list(Service) if address in (service.spec.cluster_ip, *service.spec.cluster_ips)
    ]
    if any(service.spec.selector for service in owners) or any(pod.status.pod_ip == address for pod in view.list(Pod)):
        return None
    if not port and setting and not setting.is_secret:
        port = setting.value.partition(f"{address}:")[2][:5].partition("/")[0].strip()
    if not failure.says("refused") and (policy := connections.isolating(view, failure.pod, owners, address, port)):
        target = str(graph.key(view, "Service", owners[0].namespace, owners[0].name)) if owners else address
        cause = Cause(
            "network-policy-blocks",
            "{object} blocks the outgoing connections of {container} to {target}",
            object=Ref("NetworkPolicy", failure.pod.namespace, policy),
            container=failure,
            target=target,
        )
        remedy = Fix("add a rule with an ipBlock for that server to spec.egress", f"networkpolicy/{policy}")
        return failure.because(cause, remedy, Field("spec.egress", "NetworkPolicy", policy, if_unset=True))
    if setting is None or owners:
        return None
    if _is_cluster_address(view, address):
        cause = Cause(
            "stale-address",
            "{container} connects to {address}, which {setting} sets, but no Service or pod has that address",
            container=failure,
            address=address,
            setting=setting.title,
        )
        return failure.because(cause, "use a Service's name instead", setting.field)
    failing = "refuses" if failure.says("refused") else "does not answer"
    cause = Cause(
        "external-server-unreachable",
        "the server at {address}, which {setting} sets, {failing} the connections of {container}",
        address=address,
        setting=setting.title,
        failing=failing,
        container=failure,
    )
    text = f"check that this server runs and that its firewall admits the nodes, or correct {setting.title}"
    return failure.because(cause, text, setting.field)


def _is_cluster_address(view: View, address: str) -> bool:
    """Whether an address is in a range of pods or Services that the caller may read."""
    ranges = [cidr for node in view.list(Node) for cidr in node.spec.pod_cidrs]
    ranges += [cidr for document in view.list("ServiceCIDR") for cidr in document.get("spec", {}).get("cidrs") or ()]
    return any(ip_address(address) in ip_network(cidr, strict=False) for cidr in ranges)
