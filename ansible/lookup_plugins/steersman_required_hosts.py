"""Stops a playbook whose inventory is broken, or lacks the hosts that it needs. Ansible would warn, and exit with 0.

A playbook that needs hosts starts with a play that has

    hosts: "{{ query('steersman_required_hosts', 'localhost', 'control:nodes') }}"

Each pattern must match a host within --limit. Ansible evaluates `hosts` whatever --limit and --tags are, whereas a task
could be skipped. It finds this directory beside the playbooks, even where it does not read ansible.cfg.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from typing import Any

from ansible.context import CLIARGS
from ansible.errors import AnsibleLookupError
from ansible.inventory.manager import InventoryManager
from ansible.plugins.lookup import LookupBase
from ansible.utils.display import Display

DEFAULT_SOURCE = "/etc/ansible/hosts"  # Ansible tries it if no inventory is named
KNOWN_GROUPS = ("all", "control", "nodes", "monitoring", "storage")
OPTIONS_WITHOUT_HOSTS = ("syntax", "listtasks", "listtags")
EXAMPLE = "ansible/inventory.example.yml"


class Sources(InventoryManager):
    """Parses the inventory again, because Ansible does not tell a playbook which sources have failed."""

    def __init__(self, loader: object, sources: Sequence[str]) -> None:
        self.problems: list[str] = []
        super().__init__(loader, sources=list(sources))

    def parse_source(self, source: str, cache: bool = False) -> bool:
        if os.path.isdir(source):
            return super().parse_source(source, cache=cache)  # calls this method for each file
        if os.path.exists(source) and not os.path.isfile(source):
            return True  # a pipe can be read only once
        if super().parse_source(source, cache=cache):
            return True
        if os.path.exists(source):
            self.problems.append(f"The inventory {source} cannot be parsed. Correct the error in the warnings above.")
        elif source != DEFAULT_SOURCE:
            self.problems.append(f"The inventory {source} does not exist. Copy {EXAMPLE} there, or pass -i FILE.")
        return False


def check_groups(groups: Mapping[str, Sequence[str]], sources: Sequence[str]) -> None:
    """Require members. A cluster may have no nodes, so a group that may be a misspelt "nodes" is only a warning."""
    inventory = f"The inventory {', '.join(sources)}"
    unknown = ", ".join(sorted(name for name, hosts in groups.items() if hosts and name not in KNOWN_GROUPS))
    if not groups.get("control"):
        hint = f", but has hosts in {unknown}" if unknown else ""
        raise AnsibleLookupError(
            f'{inventory} has no host in the group "control"{hint}. '
            f"List the control plane's hosts there, as in {EXAMPLE}, or pass another inventory with -i FILE."
        )
    if "nodes" not in groups and unknown:
        Display().warning(
            f'{inventory} has no group "nodes", but has hosts in {unknown}. List the hosts that run pods in '
            '"nodes". For a cluster without nodes, add that group and leave it empty.'
        )


def hosts_of(inventory: InventoryManager, pattern: str, limit: str | None) -> list[str]:
    """Return the hosts that match a pattern within --limit, and fail if there are none."""
    if hosts := inventory.get_hosts(pattern):
        return [host.name for host in hosts]
    *others, last = pattern.split(":")
    names = f"{', '.join(others)} or {last}" if others else last
    if not inventory.get_hosts(pattern, ignore_limits=True):
        raise AnsibleLookupError(f"The inventory has no host in {names}. Add the hosts there, as in {EXAMPLE}.")
    if pattern == "localhost":
        raise AnsibleLookupError(
            f"--limit {limit} leaves out localhost, where this playbook runs its checks. Add localhost to the limit."
        )
    raise AnsibleLookupError(f"--limit {limit} leaves no host of {names}. Correct the limit, or leave it out.")


class LookupModule(LookupBase):
    def run(self, terms: Sequence[str], variables: Mapping[str, Any], **_options: object) -> list[str]:
        if any(CLIARGS.get(option) for option in OPTIONS_WITHOUT_HOSTS):
            return ["localhost"]
        sources = variables["ansible_inventory_sources"]
        if problems := Sources(self._loader, sources).problems:
            raise AnsibleLookupError(" ".join(problems))
        check_groups(variables["groups"], sources)

        inventory = InventoryManager(self._loader, parse=False)
        for group, members in variables["groups"].items():  # these include hosts that an earlier play has added
            inventory.add_group(group)
            for host in members:
                inventory.add_host(host, group=group)
        limit = variables.get("ansible_limit")
        inventory.subset(limit)
        hosts = []
        for pattern in terms:
            hosts.extend(hosts_of(inventory, pattern, limit))
        return hosts
