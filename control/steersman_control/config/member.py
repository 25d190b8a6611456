"""A member's configuration: the flags of `steer-control run`, validated before anything starts."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from steersman import quantity
from steersman_common.network.ipfamilies import IPV6, Network, host_of, parse_network
from steersman_common.text.durations import parse_duration
from steersman_control.autoscale.prometheus.rules import ConfigurationError, read_configuration
from steersman_control.config.apiserver import ApiServerConfig
from steersman_control.config.profile import DEFAULT, PROFILES, Profile
from steersman_control.controllers.network.addresspool import AddressPool, parse_pool
from steersman_control.ingress.acme.settings import AcmeSettings
from steersman_control.ranges.dualstack import Ipv6Ranges
from steersman_control.store.encryption import DEFAULT_RESOURCES
from steersman_control.store.etcd import address as etcd_address
from steersman_control.store.etcd.address import EtcdAddress, EtcdTls

EMBEDDED: Final = "embedded"
BOOTSTRAP_PORT_OFFSET: Final = 2  # node bootstrap is served this far above the gRPC port (node.proto)

# A disconnected watcher resumes from the history. If the history is too short, it must list everything again.
MIN_HISTORY_S: Final = 60.0
MIN_HISTORY_BYTES: Final = 1 << 20  # for the same reason; the largest object fits

OIDC_ALGORITHMS: Final = ("RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512")

_RESOURCE = re.compile(r"[a-z][a-z0-9]*(\.[a-z0-9]([-a-z0-9.]*[a-z0-9])?)?")
_NAME = re.compile(r"[a-z0-9]([-a-z0-9]{0,50}[a-z0-9])?")


class ConfigError(Exception):
    """A flag is wrong or does not fit another; the message says which and how to fix it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OidcConfig:
    """The `--oidc-…` flags.

    Attributes:
        ca_pem: the CA that signed the issuer's certificate. If empty, the host's trusted CAs are used.
        required_claims: claims that a token must contain, with these values.
    """

    issuer_url: str
    client_id: str
    username_claim: str = "sub"
    username_prefix: str = ""
    groups_claim: str = ""
    groups_prefix: str = ""
    ca_pem: str = ""
    signing_algorithms: tuple[str, ...] = ("RS256",)
    required_claims: Mapping[str, str] = field(default_factory=dict)

    def check(self) -> None:
        """Validate the flags. Raises ConfigError, naming the flag."""
        if not self.issuer_url.startswith("https://"):
            raise ConfigError(f"--oidc-issuer-url {self.issuer_url!r} must begin with https://")
        if not self.client_id:
            raise ConfigError("--oidc-issuer-url requires --oidc-client-id")
        for name in self.signing_algorithms:
            if name not in OIDC_ALGORITHMS:
                raise ConfigError(f"--oidc-signing-alg {name!r} is not one of {', '.join(OIDC_ALGORITHMS)}")


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberConfig:
    """The settings of a control plane member. Addresses are host:port."""

    name: str
    data_dir: Path
    pki_dir: Path
    raft_listen: str = ""  # needed by the embedded store
    grpc_listen: str = "0.0.0.0:7443"
    rest_listen: str = "0.0.0.0:6443"
    bootstrap_listen: str = ""  # empty: the gRPC address, with BOOTSTRAP_PORT_OFFSET added to the port
    initial_cluster: Mapping[str, str] = field(default_factory=dict)
    advertise_grpc: str = ""  # empty: the host of the Raft address, at the gRPC port
    join: tuple[str, ...] = ()  # gRPC addresses of members of the cluster to join, when the data directory is empty
    peer_hints: tuple[str, ...] = ()  # see `RaftConfig`
    cluster_id: str = ""  # ID of the cluster to join, as reported by a member in `join`
    cluster_cidr: str = "10.244.0.0/16"
    service_cidr: str = "10.96.0.0/16"
    dns_ip: str = "10.96.0.10"
    dual_stack: Ipv6Ranges | None = None  # the leader stores these ranges, unless the cluster is dual stack already
    cluster_domain: str = "cluster.local"
    node_cidr_mask: int = 24
    load_balancer_addresses: str = ""  # for Services of type LoadBalancer; empty: they use the nodes' addresses
    disabled_components: tuple[str, ...] = ()  # only a new cluster stores these switches
    api_address: str = ""  # virtual IP that a node announces for all members; empty: none
    pod_network_allowed_sources: tuple[str, ...] = ()
    encrypt_pod_traffic: bool = False
    wireguard_key_rotation_s: float = 86400.0
    node_lease_s: float = 8.0
    follower_sessions_from: int = 100  # the number of nodes from which agents connect to the followers
    unreachable_toleration_s: int | None = None
    not_ready_toleration_s: int = 300
    initial_join_token_file: Path | None = None
    encrypt: tuple[str, ...] = DEFAULT_RESOURCES  # the resources that are encrypted at rest; empty: none
    store: str = EMBEDDED  # or etcd://HOST:PORT,…?prefix=/steersman
    store_ca: Path | None = None  # the CA that signed etcd's certificates
    store_cert: Path | None = None  # this member's client certificate for etcd
    store_key: Path | None = None
    history_age_s: float = 3600.0
    history_bytes: int = 64 << 20
    event_ttl_s: float = 3600.0
    log_bytes: int = 64 << 20  # size of the Raft log between two snapshots
    image_storage: int = 20 << 30  # bytes that the cluster's own image registry may use in the data directory
    snapshot_interval_s: float = 6 * 3600.0  # 0: no scheduled snapshots
    snapshot_retention: int = 8
    autoscaler_sync_s: float = 15.0
    autoscaler_metrics: Path | None = None  # configuration file for custom and external metrics
    # The first issuer goes into new tokens, and all are accepted. Empty: derived from the cluster's domain.
    service_account_issuers: tuple[str, ...] = ()
    api_audiences: tuple[str, ...] = ()  # token audiences that the API accepts; empty: the first issuer
    token_auth_file: Path | None = None
    oidc: OidcConfig | None = None
    acme: AcmeSettings | None = None  # None: no automatic certificates

    audit_policy_file: Path | None = None  # None: an enabled audit log records the metadata of every request
    audit_log_path: str = ""  # "-": standard output; empty: as the profile says
    audit_log_maxsize: int = 100  # MiB, at which the file is rotated
    audit_log_maxbackup: int | None = None  # rotated files that are kept; 0: all; None: as the profile says
    audit_log_maxage: int | None = None  # days to keep rotated files; 0: forever; None: as the profile says
    admission_control_config_file: Path | None = None  # an AdmissionConfiguration
    profile_name: str = DEFAULT
    apiserver: ApiServerConfig = field(default_factory=ApiServerConfig)
    in_lab: bool = False

    @property
    def profile(self) -> Profile:
        return PROFILES[self.profile_name]

    @property
    def grpc_port(self) -> int:
        return _port(self.grpc_listen)

    @property
    def advertised_grpc(self) -> str:
        """Where other members, nodes and clients reach this member's gRPC port."""
        return self.advertise_grpc or f"{_host(self.raft_listen)}:{self.grpc_port}"

    @property
    def advertised_rest(self) -> str:
        """The address at which others reach this member's REST port."""
        return f"{_host(self.advertised_grpc)}:{_port(self.rest_listen)}"

    @property
    def issuers(self) -> tuple[str, ...]:
        """The issuers whose service-account tokens are accepted; the first is this cluster's own."""
        return self.service_account_issuers or (f"https://kubernetes.default.svc.{self.cluster_domain}",)

    @property
    def bootstrap_address(self) -> str:
        """The listen address for joining hosts."""
        return self.bootstrap_listen or f"{_host(self.grpc_listen)}:{self.grpc_port + BOOTSTRAP_PORT_OFFSET}"

    def check(self) -> None:
        """Validate the flags. Raises ConfigError for the first thing that is wrong."""
        check_name("--name", self.name)
        self._check_store()
        if self.raft_listen or self.store == EMBEDDED:
            check_address("--raft-listen", self.raft_listen)
        for flag, address in (
            ("--grpc-listen", self.grpc_listen),
            ("--rest-listen", self.rest_listen),
            ("--advertise-grpc", self.advertised_grpc),
            ("--bootstrap-listen", self.bootstrap_address),
        ):
            check_address(flag, address)
        for address in self.join:
            check_address("--join", address)
        if self.join and self.initial_cluster:
            raise ConfigError(
                "--join and --initial-cluster are mutually exclusive: use --initial-cluster for a new cluster, and "
                "--join for an existing cluster"
            )
        if self.initial_cluster and self.name not in self.initial_cluster:
            raise ConfigError(
                f"--initial-cluster lists {', '.join(self.initial_cluster)}, but not this member (--name {self.name})"
            )
        for name, address in self.initial_cluster.items():
            check_address(f"--initial-cluster {name}", address)
        pods, services = _network("--cluster-cidr", self.cluster_cidr), _network("--service-cidr", self.service_cidr)
        if pods.overlaps(services):
            raise ConfigError(f"--cluster-cidr {pods} and --service-cidr {services} overlap: choose disjoint ranges")
        if services.num_addresses < 16:
            raise ConfigError(f"--service-cidr {services} is too small: use /28 or larger")
        if pods.version == 4 and not pods.prefixlen < self.node_cidr_mask <= 30:
            raise ConfigError(
                f"--node-cidr-mask {self.node_cidr_mask}: must be greater than the /{pods.prefixlen} of "
                f"--cluster-cidr, and at most 30"
            )
        try:
            dns = ipaddress.ip_address(self.dns_ip)
        except ValueError:
            raise ConfigError(f"--dns-ip {self.dns_ip!r} is not an IP address") from None
        if dns not in services or dns in (services[0], services[1], services[-1]):
            raise ConfigError(
                f"--dns-ip {dns} must be in --service-cidr {services}, and must not be its network, first or last "
                "address"
            )
        try:
            pool = parse_pool(self.load_balancer_addresses)
        except ValueError as error:
            raise ConfigError(f"--load-balancer-addresses: {error}") from None
        for flag, network in (("--cluster-cidr", pods), ("--service-cidr", services)):
            if pool.overlaps(network):
                raise ConfigError(
                    f"--load-balancer-addresses overlaps {flag} {network}: choose unused addresses in the nodes' "
                    "network"
                )
        if self.dual_stack and any(
            pool.overlaps(ipaddress.ip_network(cidr))
            for cidr in (self.dual_stack.cluster_cidr, self.dual_stack.service_cidr)
        ):
            raise ConfigError(f"--load-balancer-addresses overlaps {self.dual_stack}: choose unused addresses")
        if pods.version == 6:
            self._check_ipv6_only()
        if self.api_address:
            self._check_api_address(pool, (pods, services))
        if self.wireguard_key_rotation_s < 60:
            raise ConfigError(
                f"--wireguard-key-rotation {self.wireguard_key_rotation_s:g}s is too short: the minimum is 1m"
            )
        if self.node_lease_s < 4:
            raise ConfigError(f"--node-lease {self.node_lease_s:g}s is too short: the minimum is 4s (four heartbeats)")
        if self.event_ttl_s < 1:
            raise ConfigError(
                f"--event-ttl {self.event_ttl_s:g}s is too short: the minimum is 1s. Events cannot be kept forever, "
                "because members hold them in memory"
            )
        if self.autoscaler_sync_s < 1:
            raise ConfigError(f"--autoscaler-sync-period {self.autoscaler_sync_s:g}s is too short: the minimum is 1s")
        if self.autoscaler_metrics is not None:
            try:
                read_configuration(self.autoscaler_metrics)
            except ConfigurationError as error:
                raise ConfigError(f"--autoscaler-metrics {error}") from None
        for resource in self.encrypt:
            if not _RESOURCE.fullmatch(resource):
                raise ConfigError(
                    f"--encrypt {resource!r} is not a resource name: use names such as secrets, configmaps or "
                    "widgets.example.com"
                )
        if self.history_age_s < MIN_HISTORY_S:
            raise ConfigError(
                f"--history-age {self.history_age_s:g}s is too short: the minimum is {MIN_HISTORY_S:g}s, so that "
                "watches can resume"
            )
        if self.history_bytes < MIN_HISTORY_BYTES:
            raise ConfigError(
                f"--history-size {self.history_bytes} is too small: the minimum is {MIN_HISTORY_BYTES >> 20}Mi"
            )
        if 0 < self.snapshot_interval_s < 1:
            raise ConfigError(f"--snapshot-interval {self.snapshot_interval_s:g}s is too short: use at least 1s, or 0")
        if self.snapshot_retention < 1:
            raise ConfigError("--snapshot-retention must be at least 1; --snapshot-interval 0 turns snapshots off")
        if self.image_storage < 0:
            raise ConfigError("--image-storage must not be negative (0 disables pushing to the image registry)")
        for issuer in self.service_account_issuers:
            if ":" in issuer and not issuer.startswith("https://"):
                raise ConfigError(f"--service-account-issuer {issuer!r} must be a URL that begins with https://")
        if self.oidc is not None:
            self.oidc.check()
        if self.audit_policy_file is not None and not (self.audit_log_path or self.profile.audit_log):
            raise ConfigError("--audit-policy-file requires --audit-log-path: a file, or - for standard output")
        for flag, number in (
            ("--audit-log-maxsize", self.audit_log_maxsize),
            ("--audit-log-maxbackup", self.audit_log_maxbackup or 0),
            ("--audit-log-maxage", self.audit_log_maxage or 0),
            ("--default-unreachable-toleration", self.unreachable_toleration_s or 0),
            ("--default-not-ready-toleration", self.not_ready_toleration_s),
        ):
            if number < 0:
                raise ConfigError(f"{flag} must not be negative")

    def etcd(self) -> tuple[EtcdAddress, EtcdTls]:
        """Return the address and TLS files of an external etcd. Raises ConfigError."""
        try:
            address = etcd_address.parse(self.store)
        except ValueError as error:
            raise ConfigError(f"--store {self.store}: {error}; the default is --store {EMBEDDED}") from None
        if self.store_ca is None or self.store_cert is None or self.store_key is None:
            raise ConfigError("--store etcd://… requires --store-ca, --store-cert and --store-key for mutual TLS")
        return address, EtcdTls(self.store_ca, self.store_cert, self.store_key)

    def _check_ipv6_only(self) -> None:
        if self.api_address:
            raise ConfigError("--api-address is not supported in an IPv6-only cluster: remove it")
        if not IPV6.addresses([host_of(self.advertised_grpc)]):
            raise ConfigError(
                f"the pods of an IPv6-only cluster cannot reach this member at {self.advertised_grpc}: give "
                "--advertise-grpc or --raft-listen an IPv6 address, such as [2001:db8::11]:7443"
            )

    def _check_api_address(self, pool: AddressPool, networks: Iterable[Network]) -> None:
        try:
            address = ipaddress.IPv4Address(self.api_address)
        except ValueError:
            raise ConfigError(f"--api-address {self.api_address!r} is not an IPv4 address such as 192.0.2.10") from None
        members = map(_host, (self.advertised_grpc, *self.initial_cluster.values()))
        special = address.is_loopback or address.is_unspecified or address.is_multicast
        if (
            special
            or self.api_address in pool
            or self.api_address in members
            or any(address in network for network in networks)
        ):
            raise ConfigError(
                f"--api-address {address} must be an unused address of the members' network: not a member's own, and "
                "outside --load-balancer-addresses, --cluster-cidr and --service-cidr"
            )

    def _check_store(self) -> None:
        if self.store != EMBEDDED:
            self.etcd()
            if self.join:
                raise ConfigError(
                    "--join applies only to the embedded store: with --store etcd://…, start the member without --join"
                )
        elif self.store_ca or self.store_cert or self.store_key:
            raise ConfigError("--store-ca, --store-cert and --store-key require --store etcd://…")


def parse_cluster(text: str) -> dict[str, str]:
    """Parse `NAME=HOST:PORT,…`. Raises ConfigError."""
    members: dict[str, str] = {}
    for part in filter(None, (piece.strip() for piece in text.split(","))):
        name, separator, address = part.partition("=")
        if not separator or not name:
            raise ConfigError(f"--initial-cluster: {part!r} is not NAME=HOST:PORT")
        if name in members:
            raise ConfigError(f"--initial-cluster lists {name} twice")
        members[name] = address
    return members


def parse_ranges(flag: str, text: str) -> tuple[str, ...]:
    """Parse comma-separated CIDRs and addresses. Raises ConfigError."""
    try:
        return tuple(
            str(parse_network(str(ipaddress.ip_network(part.strip())))) for part in text.split(",") if part.strip()
        )
    except ValueError as error:
        raise ConfigError(f"{flag}: {error}: use CIDRs or addresses, such as 192.0.2.0/24,198.51.100.7") from None


def parse_seconds(flag: str, text: str) -> float:
    """Parse `8s`, `500ms`, `2m` or a number of seconds. Raises ConfigError."""
    try:
        return parse_duration(text.strip(), default_unit="s")
    except ValueError as error:
        raise ConfigError(f"{flag} {error}") from None


def parse_bytes(flag: str, text: str) -> int:
    """Parse `64Mi`, `1G` or a number of bytes. Raises ConfigError."""
    try:
        return int(quantity.parse(text.strip()))
    except ValueError as error:
        raise ConfigError(f"{flag}: {error}") from None


def parse_resources(text: str) -> tuple[str, ...]:
    """Parse a list such as `secrets,configmaps`. `none` is the empty list."""
    resources = tuple(part for part in (piece.strip() for piece in text.split(",")) if part)
    return () if resources == ("none",) else resources


def _host(address: str) -> str:
    return address.rpartition(":")[0]


def _port(address: str) -> int:
    return int(address.rpartition(":")[2])


def check_name(flag: str, name: str) -> None:
    """Raise ConfigError unless `name` is a valid member name."""
    if not _NAME.fullmatch(name):
        raise ConfigError(
            f"{flag} {name!r}: a member name must consist of 1 to 52 lowercase letters, digits and '-', and must "
            "start and end with a letter or digit"
        )


def check_address(flag: str, address: str) -> None:
    """Validate an address. Raises ConfigError unless the address is host:port."""
    host, _, port = address.rpartition(":")
    if not host or not port.isdecimal() or not 0 <= int(port) <= 65535:
        raise ConfigError(f"{flag} {address!r} is not HOST:PORT")


def _network(flag: str, text: str) -> Network:
    try:
        return ipaddress.ip_network(text)
    except ValueError as error:
        raise ConfigError(f"{flag} {text!r} is not an IPv4 CIDR such as 10.244.0.0/16: {error}") from None
