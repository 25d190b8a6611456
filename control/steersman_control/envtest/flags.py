"""Translates kube-apiserver's flags into a member's configuration, and lists those that have no effect.

A flag that is absent has kube-apiserver's default, not a member's. A flag that nothing here reads is reported, so a
new one cannot be ignored silently.

The help of `steer envtest` lists the flags that work.
"""

from __future__ import annotations

import json
from dataclasses import replace
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Final, NamedTuple

from steersman_common.network.ipfamilies import Network
from steersman_control import admission
from steersman_control.config.apiserver import ALWAYS_ALLOW, NODE, RBAC, ApiServerConfig, KeyPair
from steersman_control.config.member import MemberConfig, OidcConfig
from steersman_control.envtest import gates
from steersman_control.envtest.arguments import FALSE, TRUE, Arguments, UsageError
from steersman_control.ranges.dualstack import Ipv6Ranges
from steersman_control.registry import REGISTRY
from steersman_control.testcluster import setup

TOLERATION_S: Final = 300
POD_RANGES: Final = ("10.244.0.0/16", "172.28.0.0/16", "fd00:10:244::/56", "fc00:10:244::/56")  # the first free one
DNS_OFFSET: Final = 10  # in the Service range
OWNER_PERMISSIONS: Final = "OwnerReferencesPermissionEnforcement"
DENY_EXTERNAL_IPS: Final = "DenyServiceExternalIPs"
OFF_BY_DEFAULT: Final = frozenset(("NodeRestriction", DENY_EXTERNAL_IPS, OWNER_PERMISSIONS))
ALWAYS_ON: Final = (
    "AlwaysAdmit",
    "CertificateApproval",
    "CertificateSigning",
    "CertificateSubjectRestriction",
    "NamespaceExists",
    "StorageObjectInUseProtection",
)
SWITCHABLE: Final = frozenset((*admission.PLUGINS, OWNER_PERMISSIONS)) - {admission.OWN_RULES}
FOREIGN_GROUPS: Final = ("metrics.k8s.io", "steersman.io")  # a member serves them, and kube-apiserver does not
# Only controllers use these groups, so --runtime-config can turn them off.
OPTIONAL_GROUPS: Final = ("apps", "autoscaling", "batch", "resource.k8s.io", "storagemigration.k8s.io")
HEADER_FLAGS: Final = (
    "requestheader-allowed-names",
    "requestheader-extra-headers-prefix",
    "requestheader-group-headers",
    "requestheader-uid-headers",
    "requestheader-username-headers",
)
# Values that ask for what a member does anyway.
SATISFIED: Final = {
    "allow-privileged": TRUE,
    "audit-log-format": ("json",),
    "audit-log-version": ("audit.k8s.io/v1",),
    "enable-aggregator-routing": TRUE,
    "enable-priority-and-fairness": TRUE,
    "insecure-port": ("0",),
    "profiling": FALSE,
    "service-account-extend-token-expiration": TRUE,
    "service-account-lookup": TRUE,
}


class Settings(NamedTuple):
    """What the flags ask for.

    Attributes:
        token_keys: PEM with the key that signs service account tokens, and the keys or certificates that verify them.
    """

    member: MemberConfig
    token_keys: bytes


def translate(arguments: Arguments, directory: Path, cert_dir: Path, *, has_controllers: bool) -> Settings:
    """Return the settings of a member that keeps its files in `directory`. Raises UsageError."""
    ignored: list[str] = []
    bind_host = _host(arguments, "bind-address", setup.HOST)
    port = arguments.number("secure-port", 6443)
    services, ipv6_services = _service_ranges(arguments.items("service-cluster-ip-range"), ignored)
    loopback = setup.HOST if services.version == 4 else "[::1]"
    is_usable = bind_host not in ("0.0.0.0", "[::]") and bind_host.startswith("[") == (services.version == 6)
    advertised_host = _host(arguments, "advertise-address", bind_host if is_usable else loopback)
    pods = next(
        network
        for network in map(ip_network, POD_RANGES)
        if network.version == services.version and not network.overlaps(services)
    )
    audit_log = arguments.text("audit-log-path")
    audit_policy = _path(arguments, "audit-policy-file")
    if bool(audit_log) != bool(audit_policy):  # kube-apiserver logs nothing unless it has both
        ignored.append("--audit-log-path" if audit_log else "--audit-policy-file")
        audit_log, audit_policy = "", None
    config = MemberConfig(
        name=setup.MEMBER,
        data_dir=directory / "data",
        pki_dir=directory / "pki",
        rest_listen=f"{bind_host}:{port}",
        advertise_grpc=f"{advertised_host}:{port}",
        grpc_listen=setup.ANY_PORT,
        bootstrap_listen=setup.ANY_PORT,
        raft_listen=setup.ANY_PORT,
        snapshot_interval_s=0,
        encrypt=(),
        node_lease_s=setup.NODE_LEASE_S,
        load_balancer_addresses=setup.LOAD_BALANCER_RANGE if services.version == 4 else "",
        cluster_cidr=str(pods),
        service_cidr=str(services),
        dns_ip=str(services[DNS_OFFSET]),
        dual_stack=Ipv6Ranges(service_cidr=str(ipv6_services)) if ipv6_services else None,
        not_ready_toleration_s=arguments.number("default-not-ready-toleration-seconds", TOLERATION_S),
        unreachable_toleration_s=arguments.number("default-unreachable-toleration-seconds", TOLERATION_S),
        service_account_issuers=tuple(arguments.repeated("service-account-issuer")),
        api_audiences=tuple(arguments.items("api-audiences")),
        token_auth_file=_path(arguments, "token-auth-file"),
        oidc=_oidc(arguments),
        audit_log_path=audit_log,
        audit_policy_file=audit_policy,
        audit_log_maxsize=arguments.number("audit-log-maxsize", 0) or 100,
        audit_log_maxbackup=arguments.number("audit-log-maxbackup", 0),
        audit_log_maxage=arguments.number("audit-log-maxage", 0),
        admission_control_config_file=_path(arguments, "admission-control-config-file"),
    )
    apiserver = _apiserver(arguments, cert_dir, ignored, has_controllers=has_controllers)
    token_keys = b""
    for flag in ("service-account-signing-key-file", "service-account-key-file"):
        for name in arguments.repeated(flag):
            token_keys += _read(flag, Path(name)).encode() + b"\n"
    for name, value in _switches(arguments, "feature-gates"):
        if value not in TRUE or name not in gates.IMPLEMENTED:
            ignored.append(f"--feature-gates={name}={value}")
    for name, values in SATISFIED.items():
        arguments.accept(name, *values)
    ignored += arguments.unread
    if ignored:
        notice = f"these flags of kube-apiserver have no effect: {', '.join(ignored)}"
        apiserver = replace(apiserver, notices=(notice,))
    return Settings(replace(config, apiserver=apiserver), token_keys)


def _apiserver(arguments: Arguments, cert_dir: Path, ignored: list[str], *, has_controllers: bool) -> ApiServerConfig:
    modes = arguments.items("authorization-mode") or [ALWAYS_ALLOW]
    ignored += [
        f"--authorization-mode={mode}" for mode in modes if mode not in (NODE, RBAC, ALWAYS_ALLOW, "AlwaysDeny")
    ]
    off = _disabled_plugins(arguments, ignored)
    disabled = off - {OWNER_PERMISSIONS, DENY_EXTERNAL_IPS} if has_controllers else off - {OWNER_PERMISSIONS}
    client_ca = _path(arguments, "client-ca-file")
    serving = _key_pair(arguments, "tls-cert-file", "tls-private-key-file")
    if serving is None and (cert_dir / "apiserver.crt").exists():
        serving = KeyPair(cert_dir / "apiserver.crt", cert_dir / "apiserver.key")
    return ApiServerConfig(
        has_controllers=has_controllers,
        serving=serving,
        client_ca=client_ca,
        proxy_client=_key_pair(arguments, "proxy-client-cert-file", "proxy-client-key-file"),
        authentication_info=_authentication_info(arguments, client_ca, ignored),
        authorization_modes=frozenset(modes),
        disabled_admission=disabled if has_controllers else disabled | {admission.OWN_RULES},
        enforce_owner_permissions=OWNER_PERMISSIONS not in off,
        deny_external_ips=DENY_EXTERNAL_IPS not in off,
        disabled_apis=_disabled_apis(arguments, ignored, has_controllers=has_controllers),
        node_ports=_port_range(arguments.text("service-node-port-range")),
        sync_writes=False,
    )


def _disabled_plugins(arguments: Arguments, ignored: list[str]) -> frozenset[str]:
    """Return the names in SWITCHABLE that are off. As in kube-apiserver, a plug-in may not be in both lists."""
    only = arguments.items("admission-control")  # the older flag lists every plug-in that is on
    enabled = arguments.items("enable-admission-plugins")
    disabled = arguments.items("disable-admission-plugins")
    if both := sorted({*enabled} & {*disabled}):
        raise UsageError(
            f"{', '.join(both)} is in both --enable-admission-plugins and --disable-admission-plugins. To remove "
            'envtest\'s default, call Configure().Disable("disable-admission-plugins")'
        )
    for flag, names in (("admission-control", only), ("enable-admission-plugins", enabled)):
        ignored += [f"--{flag}={name}" for name in names if name not in SWITCHABLE and name not in ALWAYS_ON]
    ignored += [f"--disable-admission-plugins={name}" for name in disabled if name not in SWITCHABLE]
    by_default = SWITCHABLE - {*only} if only else OFF_BY_DEFAULT
    return (by_default - {*enabled}) | (SWITCHABLE & {*disabled})


def _disabled_apis(arguments: Arguments, ignored: list[str], *, has_controllers: bool) -> frozenset[str]:
    groups = {resource.api_version: resource.group for resource in REGISTRY.resources}
    disabled = {version for version, group in groups.items() if group.endswith(FOREIGN_GROUPS) and not has_controllers}
    for name, value in _switches(arguments, "runtime-config"):
        if value in FALSE and groups.get(name) in OPTIONAL_GROUPS and not has_controllers:
            disabled.add(name)
            continue
        is_served = name in groups or name in ("api/v1", "api/ga")
        is_selection = name == "api/all" or name.count("/") > 1  # of versions, or of one resource
        if is_selection or is_served == (value in FALSE):
            ignored.append(f"--runtime-config={name}={value}")
    return frozenset(disabled)


def _switches(arguments: Arguments, flag: str) -> list[tuple[str, str]]:
    """Return the pairs of a flag such as --feature-gates=A=true,B=false."""
    pairs = [item.partition("=") for item in arguments.items(flag)]
    return [(name, value or "true") for name, _, value in pairs]


def _service_ranges(texts: list[str], ignored: list[str]) -> tuple[Network, Network | None]:
    """Return the default range of cluster IPs, and the IPv6 range of a dual-stack cluster."""
    try:
        ranges = [ip_network(text, strict=False) for text in texts or ["10.0.0.0/24"]]
    except ValueError as error:
        raise UsageError(f"--service-cluster-ip-range: {error}") from None
    if len(ranges) > len({network.version for network in ranges}):
        raise UsageError("--service-cluster-ip-range takes at most one IPv4 and one IPv6 range")
    if any(network.num_addresses < 16 or network.prefixlen == 0 for network in ranges):
        raise UsageError("--service-cluster-ip-range needs at least 16 addresses, and cannot have all")
    if len(ranges) == 1:
        return ranges[0], None
    if ranges[0].version == 6:
        ignored.append("the order of --service-cluster-ip-range (IPv4 is the default family)")
        ranges.reverse()
    return ranges[0], ranges[1]


def _port_range(text: str) -> tuple[int, int]:
    if not text:
        return ApiServerConfig().node_ports
    first, _, last = text.partition("-")
    if not (first.isdecimal() and last.isdecimal() and 0 < int(first) <= int(last) <= 65535):
        raise UsageError(f"--service-node-port-range={text} is not a range of ports such as 30000-32767")
    return int(first), int(last)


def _authentication_info(arguments: Arguments, client_ca: Path | None, ignored: list[str]) -> dict[str, str]:
    """Return what aggregated API servers read to authenticate their clients."""
    info = {}
    if client_ca is not None:
        info["client-ca-file"] = _read("client-ca-file", client_ca)
    if proxy_ca := _path(arguments, "requestheader-client-ca-file"):
        info["requestheader-client-ca-file"] = _read("requestheader-client-ca-file", proxy_ca)
        ignored.append("--requestheader-client-ca-file (except on aggregated API servers)")
        for flag in HEADER_FLAGS:
            info[flag] = json.dumps(arguments.items(flag), separators=(",", ":"))
    return info


def _oidc(arguments: Arguments) -> OidcConfig | None:
    issuer = arguments.text("oidc-issuer-url")
    if not issuer:
        return None
    ca_file = _path(arguments, "oidc-ca-file")
    return OidcConfig(
        issuer_url=issuer,
        client_id=arguments.text("oidc-client-id"),
        username_claim=arguments.text("oidc-username-claim", "sub"),
        username_prefix=arguments.text("oidc-username-prefix"),
        groups_claim=arguments.text("oidc-groups-claim"),
        groups_prefix=arguments.text("oidc-groups-prefix"),
        ca_pem=_read("oidc-ca-file", ca_file) if ca_file else "",
        signing_algorithms=tuple(arguments.items("oidc-signing-algs") or ["RS256"]),
        required_claims=_required_claims(arguments),
    )


def _required_claims(arguments: Arguments) -> dict[str, str]:
    """Each occurrence of the flag has one claim, whose value may be empty or contain commas."""
    claims = {}
    for text in arguments.repeated("oidc-required-claim"):
        name, has_value, value = text.partition("=")
        if not has_value:
            raise UsageError(f"--oidc-required-claim={text} is not CLAIM=VALUE")
        claims[name.strip()] = value.strip()
    return claims


def _host(arguments: Arguments, flag: str, default: str) -> str:
    """Return an IP address as it is written before a port."""
    text = arguments.text(flag, default).strip("[]")
    try:
        address = ip_address(text)
    except ValueError:
        raise UsageError(f"--{flag}={text} is not an IP address") from None
    return f"[{address}]" if address.version == 6 else str(address)


def _key_pair(arguments: Arguments, certificate_flag: str, key_flag: str) -> KeyPair | None:
    certificate = _path(arguments, certificate_flag)
    key = _path(arguments, key_flag)
    if certificate is None and key is None:
        return None
    if certificate is None or key is None:
        raise UsageError(f"--{certificate_flag} and --{key_flag} need each other")
    return KeyPair(certificate, key)


def _path(arguments: Arguments, flag: str) -> Path | None:
    """Return the path of a file that can be read."""
    name = arguments.text(flag)
    if not name:
        return None
    _read(flag, Path(name))
    return Path(name)


def _read(flag: str, path: Path) -> str:
    try:
        return path.read_text(errors="replace")
    except OSError as error:
        raise UsageError(f"--{flag}={path}: {error.strerror}") from None
