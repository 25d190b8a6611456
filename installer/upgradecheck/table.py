"""Every upgrade check, with the change that it is about and its fix."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from installer.upgradecheck import access, exposure, policyimports, workloads
from installer.upgradecheck.state import Affected, Cluster
from steersman_common.annotations import ALLOW_CLEAR_TEXT
from steersman_common.network import nat

# The kinds that the checks read, each with a field selector.
KINDS: Final = dict.fromkeys(
    (
        *workloads.KINDS,
        *access.KINDS,
        "namespaces",
        "services",
    ),
    "",
)


class Check(NamedTuple):
    """A change of behaviour since the release that it `serves`. The function's name is that for --ignore-check."""

    find: Callable[[Cluster], Iterable[Affected]]
    change: str
    fix: str
    serves: str

    @property
    def name(self) -> str:
        return self.find.__name__.replace("_", "-")


CHECKS: Final[tuple[Check, ...]] = (
    Check(
        access.unconfined_users,
        "A user of one namespace must stay in it. These users can run pods that read every volume of a node",
        "run one of the commands for each namespace. Trusted users can become root on the nodes",
        serves="0.9.0",
    ),
    Check(
        policyimports.policy_imports,
        "The SDK has lost modules and names that its reference did not describe. These PythonPolicies would fail",
        "edit each policy with its command, and replace these names with your own code or with the standard library",
        serves="0.9.0",
    ),
    Check(
        access.disabled_policies,
        "A PythonPolicy that fails refuses the request, and is never turned off. These disabled policies would run again",
        "save and delete each policy with its command. To keep one, correct the file and use `steer policy apply`",
        serves="0.9.0",
    ),
    Check(
        exposure.clear_text_pod_traffic,
        "Pod traffic between public addresses must be encrypted, unless you accept clear text",
        f"{nat.ENCRYPT}. With Ansible, add that flag to control_flags. To accept clear text instead, run "
        f"`steer annotate namespace kube-system {ALLOW_CLEAR_TEXT}=true`",
        serves="0.9.0",
    ),
    Check(
        exposure.public_grafana,
        "Grafana asks for its password over plain HTTP at a public address, which is no longer the default",
        f"close it with `{exposure.CLOSE_GRAFANA}`. `steer monitoring status` then prints how to reach it. To keep it "
        f"public, run `steer annotate service grafana -n steersman-monitoring {ALLOW_CLEAR_TEXT}=true`",
        serves="0.9.0",
    ),
)
NAMES: Final = frozenset(check.name for check in CHECKS)
