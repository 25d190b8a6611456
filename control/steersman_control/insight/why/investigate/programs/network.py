"""Checks a failed connection against the address, port or password that a pod uses. `dependencies.py` checks the server."""

from __future__ import annotations

import re
from contextlib import suppress
from ipaddress import ip_address, ip_network
from typing import Final

from steersman.types import Node, Pod, Service
from steersman_common.nodes.inspections import PodLoad, Sockets
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.clues import errors, graph
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Field
from steersman_control.insight.why.fixes import Fix
from steersman_control.insight.why.investigate.programs.failure import Failure, Setting, settings_of
from steersman_control.insight.why.observe.applications import dependencies
from steersman_control.insight.why.observe.network import connections, hostnames
from steersman_control.insight.why.observe.pods import listeners

_ADDRESS: Final = re.compile(
    r"(?<![\w.])(\d{1,3}(?:\.\d{1,3}){3}|localhost|::1)(?!\w|\.\w)(?:\]?:|\D{1,12}port )?(\d{1,5})?"
)
_OF_REQUEST: Final = re.compile(r"\b(?:client|server|host): \S{1,300}")  # the request that a proxy failed to pass on
_PORT: Final = re.compile(r"(?:localhost|127\.0\.0\.1)[: ](\d{1,5})")
_NUMBER: Final = re.compile(r"(?<![\w.])\d{2,5}(?![\w.])")
_PASSWORD: Final = re.compile(r"passw|(?<![a-z])(?:pass|pwd)(?![a-z])", re.IGNORECASE)
_OF_ADMINISTRATOR: Final = re.compile("root|admin", re.IGNORECASE)
FAILED: Final = ("refused", "timed out", "timeout", "no route", "unreachable", "can't connect", "cannot connect")
REJECTIONS: Final = ("authentication failed", "access denied for", "wrongpass", "unauthorized", "invalid password")
LOOPBACK_NAMES: Final = ("localhost", "127.0.0.1")


def explain(failure: Failure, *, is_own: bool) -> Explanation | None:
    if host := errors.unresolved_host(failure.line):
        return _unresolved(failure, host)
    if listeners.BIND_ERROR.search(failure.line):
        return _taken_port(failure)
    if failure.says(*REJECTIONS):
        return _wrong_password(failure)
    addresses = _ADDRESS.findall(_OF_REQUEST.sub("", failure.line))
    if not (addresses and failure.says(*FAILED)):
        return None
    host, port = next((address for address in reversed(addresses) if address[1]), addresses[-1])  # Go has two
    is_loopback = host in ("localhost", "::1") or host.startswith("127.")
    if not (is_own or any(map(failure.setting_with, LOOPBACK_NAMES if is_loopback else [host]))):
        return None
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
        if "_proxy" in name and "no_proxy" not in name and f"{host}:{port}" in proxy.value:
            cause = Cause(
                "proxy-unreachable",
                "{setting} sends the requests of {container} to a proxy at {host}, which does not answer",
                setting=proxy.title,
                container=failure,
                host=host,
            )
            return failure.because(cause, "correct or remove the proxy, or list the host in no_proxy", proxy.field)
    if is_loopback:
        return _loopback(failure, port)
    with suppress(ValueError):  # it only looks like an address
        return _foreign_address(failure, str(ip_address(host)), port)
    return None


def _taken_port(failure: Failure) -> Explanation | None:
    """Find a port that the container does not declare. Not every program names it, so its settings may have to."""
    values = " ".join(entry.value for entry in failure.settings if not entry.is_secret)
    numbers = _NUMBER.findall(failure.line) or _NUMBER.findall(values)
    ports = [port for port in dict.fromkeys(map(int, numbers)) if 0 < port < 65536 and port != listeners.DNS_PORT]
    taken = listeners.taken_port(failure.view, failure.pod, failure.container, ports) if ports else None
    if taken is None:
        return None
    cause = taken.cause.wrapped("{container} cannot listen: {cause}", container=failure)
    return failure.because(cause, taken.remedy, "ports", "command", "args")


def _unresolved(failure: Failure, host: str) -> Explanation | None:
    """Explain a name outside the cluster whose lookups the node saw fail. `hostnames.py` has the cluster's names."""
    view = failure.view
    if hostnames.place_of(view, host, failure.pod.namespace) or not view.nodes.may_exec(failure.pod):
        return None
    (load,) = view.nodes.pod_loads([failure.pod])
    if not (isinstance(load, PodLoad) and host.lower() in (load.failed_lookups or ())):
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


def _wrong_password(failure: Failure) -> Explanation | None:
    """Compare the passwords of a client and its only server. The cause contains neither."""
    servers = list(dependencies.servers(failure.view, failure.pod))
    own = _passwords(failure.settings)
    if len(servers) != 1 or len(own) != 1:
        return None
    ((service, server),) = servers
    named = {subject.partition(".")[0] for subject in errors.subjects(failure.line)}
    if "://" in failure.line and service.name not in named:
        return None  # another server has answered
    expected = _passwords(list(settings_of(failure.view, server, server.spec.containers[0])))
    if "root" not in named:  # another user has a password that the server's settings may not show
        expected = [setting for setting in expected if not _OF_ADMINISTRATOR.search(setting.name)]
    if not expected or any(setting.value == own[0].value for setting in expected):
        return None
    if any("$(" in setting.value or "file" in setting.name.lower() for setting in (*own, *expected)):
        return None  # it only refers to the password
    cause = Cause(
        "wrong-password",
        "the password in {setting} differs from that of Service {service}'s pods, in {server_setting}",
        setting=own[0].title,
        service=service.name,
        server_setting=expected[0].title,
    )
    field = expected[0].field
    of_server = field if field.kind else Field(f"spec.{field.path}", "Pod", server.name)
    text = "give the client the password that the server has, and restart its pods"
    return failure.because(cause, text, own[0].field, of_server)


def _passwords(settings: list[Setting]) -> list[Setting]:
    values = (setting for setting in settings if setting.field.kind or setting.field.path.endswith(".value"))
    return [setting for setting in values if _PASSWORD.search(setting.name)]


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
    if not isinstance(sockets, Sockets) or any(port in ("", str(socket.port)) for socket in sockets.listening):
        return None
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
    if setting is not None and not owners and _is_cluster_address(view, address):
        cause = Cause(
            "stale-address",
            "{container} connects to {address}, which {setting} sets, but no Service or pod has that address",
            container=failure,
            address=address,
            setting=setting.title,
        )
        return failure.because(cause, "use a Service's name instead", setting.field)
    return None


def _is_cluster_address(view: View, address: str) -> bool:
    """Whether an address is in a range of pods or Services that the caller may read."""
    ranges = [cidr for node in view.list(Node) for cidr in node.spec.pod_cidrs]
    ranges += [cidr for document in view.list("ServiceCIDR") for cidr in document.get("spec", {}).get("cidrs") or ()]
    return any(ip_address(address) in ip_network(cidr, strict=False) for cidr in ranges)
