"""Lists a host's steersman_* variables that have an unknown name or an invalid value.

Ansible ignores a misspelt variable, and in an INI file's [all:vars], a comment becomes part of the value.
"""

from __future__ import annotations

import difflib
import ipaddress
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from ansible.errors import AnsibleUndefinedVariable
from ansible.plugins.lookup import LookupBase

ROLE = Path(__file__).parents[1]
WITHOUT_DEFAULT = ("steersman_address", "steersman_client_address")
Test = Callable[[Any], object]  # may also raise ValueError


def matches(pattern: str) -> Test:
    return lambda value: not isinstance(value, (Mapping, list)) and re.fullmatch(pattern, str(value))


def separated(test: Test, separators: str = ",") -> Test:
    return lambda value: all(test(part.strip()) for part in re.split(f"[{separators}]", str(value)))


def list_of(test: Test) -> Test:
    return lambda value: isinstance(value, list) and all(map(test, value))


def is_address(value: object) -> object:
    return ipaddress.ip_address(str(value))


def is_range(value: str) -> object:
    return ipaddress.ip_network(value, strict=False)


def is_port(value: object) -> bool:
    return 0 < int(str(value)) < 1 << 16


def is_components(value: object) -> bool:
    text = ",".join(map(str, value)) if isinstance(value, list) else str(value)
    return set(re.findall("[^, ]+", text)) <= {"traefik", "servicelb"}


def is_mirrors(value: object) -> bool:
    return isinstance(value, Mapping) and all(map(matches(r"\S+"), value.values()))


is_host = matches(r"[\w.:*-]+")
BOOLEAN = (matches("(?i)true|false|yes|no|on|off|1|0"), "true or false")
PORT = (is_port, "a port number")
RANGES = (separated(is_range), "a range such as 10.244.0.0/16, or one of each IP family with a comma")
PATH = (matches(r"(?!.*\s[#;]).+"), "a path")
HOST_PATH = (matches(r"/(?!.*\s[#;]).*"), "an absolute path")
# Each setting's test, and what to use instead. The other variables are derived from these.
SETTINGS: dict[str, tuple[Test, str]] = {
    "steersman_address": (is_address, "the host's IP address"),
    "steersman_client_address": (lambda value: not value or is_host(value), "an IP address or a host name"),
    "steersman_cluster": (matches(r"[^\s/]+"), "a name without spaces or slashes"),
    "steersman_release": PATH,
    "steersman_secrets": PATH,
    "steersman_monitoring": PATH,
    "steersman_tools": PATH,
    "steersman_home": HOST_PATH,
    "steersman_data": HOST_PATH,
    "steersman_etc": HOST_PATH,
    "steersman_grpc_port": PORT,
    "steersman_raft_port": PORT,
    "steersman_rest_port": PORT,
    "steersman_cluster_cidr": RANGES,
    "steersman_service_cidr": RANGES,
    "steersman_dns_ip": (separated(is_address), "an IP address"),
    "steersman_cluster_domain": (matches(r"[\w.-]+"), "a domain such as cluster.local"),
    "steersman_load_balancer_addresses": (
        lambda value: not value or separated(is_range, ",-")(value),
        "addresses such as 192.0.2.200-192.0.2.220 or 192.0.2.192/28, with commas",
    ),
    "steersman_disable": (is_components, "a list of traefik and servicelb"),
    "steersman_ip_family": (matches("ipv4|dual|ipv6"), "ipv4, dual or ipv6"),
    "steersman_profile": (matches("default|hardened"), "default or hardened"),
    "steersman_tls_sans": (list_of(is_host), "a list of host names and IP addresses"),
    "steersman_open_firewall": BOOLEAN,
    "steersman_allow_clear_text": BOOLEAN,
    "steersman_registry_mirrors": (is_mirrors, 'a mapping such as {"docker.io": "http://192.0.2.2:5000"}'),
    "steersman_scrape_interval": (matches(r"(\d+(ms|[smh]))+"), "a duration such as 15s"),
}


def passes(test: Test, value: object) -> bool:
    try:
        return bool(test("" if value is None else value))
    except ValueError:
        return False


def advice(name: str) -> str:
    if name in ("steersman_control_flags", "steersman_node_flags"):
        return f"did you mean {name.removeprefix('steersman_')}?"
    similar = difflib.get_close_matches(name, SETTINGS, n=1, cutoff=0.85)
    return f"did you mean {similar[0]}?" if similar else "remove it, or give it another prefix"


class LookupModule(LookupBase):
    def run(self, _terms: Sequence[str], variables: Mapping[str, Any], **_options: object) -> list[str]:
        return list(self._mistakes(variables))

    def _mistakes(self, variables: Mapping[str, Any]) -> Iterator[str]:
        defaults, derived = (
            self._loader.load_from_file(str(ROLE / part / "main.yml")) for part in ("defaults", "vars")
        )
        known = {*defaults, *WITHOUT_DEFAULT}
        # The role's own variables hide those of the inventory, which only `hostvars` still shows.
        own = variables["hostvars"][variables["inventory_hostname"]]
        for name in sorted(variables):
            if name in SETTINGS:
                yield from self._invalid(name, variables)
            elif name.lower().startswith("steersman_") and name not in known and (name not in derived or name in own):
                yield f"{name} is not a variable of Steersman: {advice(name.lower())}"

    def _invalid(self, name: str, variables: Mapping[str, Any]) -> Iterator[str]:
        test, expected = SETTINGS[name]
        try:
            if not passes(test, value := self._templar.template(variables[name])):
                yield f"{name} is {value!r}: use {expected}"
        except AnsibleUndefinedVariable as error:
            # A value for all hosts may use a variable that the workstation lacks, or a node that never reads it.
            if "control" in variables["group_names"]:
                yield f"{name} cannot be evaluated: {error}"
