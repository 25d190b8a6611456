"""Every upgrade check, with the change that it is about and its fix."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from steersman_common.annotations import ALLOW_CLEAR_TEXT
from steersman_common.network import nat
from steersman_installer.upgradecheck import (
    access,
    addresses,
    exposure,
    ingressledger,
    policyimports,
    privateports,
    probes,
    routes,
    settings,
    workloads,
)
from steersman_installer.upgradecheck.state import Affected, Cluster

# The kinds that the checks read, each with a field selector.
KINDS: Final = dict.fromkeys(
    (
        *workloads.KINDS,
        *access.KINDS,
        *addresses.KINDS,
        *routes.KINDS,
        *ingressledger.KINDS,
        "namespaces",
        "services",
    ),
    "",
) | {"configmaps": "metadata.namespace=kube-system", "events": "type=Warning"}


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
        settings.defaults,
        "Every cluster now has the defaults of a new one. This cluster lacks these, and the upgrade would turn them on",
        "a switch can break an application, so first read the forecast of 0.9.0, and correct the objects that it lists "
        "(docs/operating/older-data.md#adopt-the-defaults-of-090). Then run each switch's command. After kubelet-rules, "
        "restart your workloads",
        serves="0.9.0",
    ),
    Check(
        privateports.private_ports,
        "A private host opens the cluster's ports only to private sources. These hosts open them to everyone",
        "on each host that is named, run one of its commands. Before you close the ports, add a firewall rule for each "
        "client, node or load balancer with a public address",
        serves="0.9.0",
    ),
    Check(
        ingressledger.ingress_exemptions,
        "Routes from before 0.3.0 are no longer exempt from NetworkPolicies, or from the rules for shared hosts",
        "remove or change these routes, or allow each with its command",
        serves="0.9.0",
    ),
    Check(
        probes.loopback_probes,
        "Probes and hooks of hostNetwork pods go only to the pod's IP. A liveness probe would restart these pods for ever",
        "give the probes and hooks the host 127.0.0.1, which replaces the pods, or make the programs listen on the pod's IP",
        serves="0.9.0",
    ),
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
        f"`steer annotate namespace kube-system --overwrite {ALLOW_CLEAR_TEXT}=true`",
        serves="0.9.0",
    ),
    Check(
        exposure.public_grafana,
        "Grafana asks for its password over plain HTTP at a public address, which is no longer the default",
        f"close it with `{exposure.CLOSE_GRAFANA}`. `steer monitoring status` then prints how to reach it. To keep it "
        f"public, run `steer annotate service grafana -n steersman-monitoring --overwrite {ALLOW_CLEAR_TEXT}=true`",
        serves="0.9.0",
    ),
    Check(
        routes.dropped_restrictions,
        "A route that restricts access is served with its restriction, or not at all. These are served without it now",
        "run each command, or change the object so that its restriction can be enforced (docs/reference/ingress-nginx.md)",
        serves="0.9.0",
    ),
    Check(
        routes.ingresses_behind_traefik,
        "These Ingresses bypass the middlewares on Traefik's entry points, and would return 503",
        "hand them to Traefik with `steer cluster components --disable traefik --hand-over`, or keep serving them "
        "without the middlewares with `steer cluster components --enable traefik`",
        serves="0.9.0",
    ),
    Check(
        addresses.shared_addresses,
        "What asks for another address does not get the nodes' addresses, which may be public. These would be pending",
        "run each command to keep the object at the nodes' addresses. If it is internal, delete it or set up an address pool",
        serves="0.9.0",
    ),
)
NAMES: Final = frozenset(check.name for check in CHECKS)
