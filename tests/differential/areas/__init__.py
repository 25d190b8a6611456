"""The areas: each generates one type of sequence from a seed.

Even seeds use ordinary values. Odd seeds add nulls, empty values, values near a limit and misbehaving webhooks.

- `apply`, `patch`, `update`, `delete`, `table`: Writes to one manifest, by several field managers.
- `list`: Writes, then lists, pages and watches.
- `crd`: A generated definition with two versions, and requests for one object.
- `cel`, `policy`: Twelve CEL expressions, or writes under a ValidatingAdmissionPolicy.
- `webhook`, `conversion`: Requests under admission or conversion webhooks that the tester serves. The AdmissionReviews
  are compared too.
- `role`: Requests of a user or a service account, under generated roles that change. They include subresources, writes
  to roles, and impersonation.
- `account`: Tokens whose bound objects are deleted, and the Secrets that an account's pods may use.
- `node`: Requests with a node's certificate, for the objects of its own pod and of another node's pod.
- `informer`: Watches stay open while a definition and a role change. A watch that ends is started again.
- `form`: Paths, queries, media types and bodies as generated clients write them.
- `kubectl`, `chart`: kubectl or Helm installs, upgrades and rolls back, while another manager edits the objects.
- `deployment`, `statefulset`, `daemonset`, `job`, `cronjob`, `autoscaler`, `budget`, `quota`, `garbage`, `endpoints`,
  `binding`: Six changes on nodes that do not exist, with the tester as their kubelet. The objects are compared when
  both clusters are quiet.

No area covers streaming lists, which need a newer etcd, or periodic bookmarks, Events, and autoscaling on CPU or
memory. A CronJob gets one scheduled run. Neither are OIDC, the audit log, aggregated APIs, exec and port forwarding
compared.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from tests.differential.areas import (
    accounts,
    apply,
    clients,
    conversions,
    definitions,
    delete,
    forms,
    informers,
    lists,
    nodes,
    patch,
    policies,
    roles,
    table,
    update,
    webhooks,
)
from tests.differential.areas.controllers import (
    autoscalers,
    binding,
    budgets,
    cronjobs,
    endpoints,
    garbage,
    jobs,
    quotas,
    scenario,
    workloads,
)
from tests.differential.engine.steps import Sequence
from tests.differential.inputs.corpus import Corpus
from tests.differential.inputs.subject import Subject, choose_subject

Generate = Callable[[Random, Corpus, bool], Sequence]  # the last argument says whether to use odd values


@dataclass(frozen=True)
class Area:
    """A generator of sequences.

    Attributes:
        weight: its share of a run, relative to the other areas.
        own_namespace: each sequence needs a new namespace, because it leaves objects or effects behind.
        has_nodes: its sequences create nodes.
        calls_back: the clusters must reach the tester's loopback interface.
        has_callers: it issues certificates, so the CA's key must be in `ca/` beside the kubeconfig.
    """

    weight: int
    generate: Generate
    own_namespace: bool = False
    has_nodes: bool = False
    calls_back: bool = False
    has_callers: bool = False

    @property
    def is_local(self) -> bool:
        return self.calls_back or self.has_callers


def _on_manifest(sequence: Callable[[Subject], Sequence], *, namespaced: bool = False) -> Generate:
    return lambda rng, corpus, odd: sequence(choose_subject(rng, corpus, odd, namespaced=namespaced))


def _generated(sequence: Callable[[Random, bool], Sequence]) -> Generate:
    return lambda rng, _, odd: sequence(rng, odd)


def _controller(make_scenario: Callable[[Random], scenario.Scenario], *, calls_back: bool = False) -> Area:
    def generate(rng: Random, *_: object) -> Sequence:
        return scenario.sequence(rng, make_scenario(rng))

    return Area(3, generate, own_namespace=True, has_nodes=True, calls_back=calls_back)


AREAS = {
    "apply": Area(34, _on_manifest(apply.sequence)),
    "patch": Area(34, _on_manifest(patch.sequence)),
    "update": Area(34, _on_manifest(update.sequence)),
    "delete": Area(17, _on_manifest(delete.sequence)),
    "table": Area(12, _on_manifest(table.sequence)),
    "list": Area(8, _generated(lists.sequence)),
    "crd": Area(12, _generated(definitions.sequence)),
    "cel": Area(12, _generated(policies.expression_sequence)),
    "policy": Area(8, _generated(policies.admission_sequence), own_namespace=True),
    "webhook": Area(14, _on_manifest(webhooks.sequence, namespaced=True), own_namespace=True, calls_back=True),
    "conversion": Area(4, _generated(conversions.sequence), calls_back=True),
    "role": Area(14, _generated(roles.sequence), own_namespace=True, has_callers=True),
    "account": Area(5, _generated(accounts.sequence), own_namespace=True),
    "node": Area(8, _generated(nodes.sequence), own_namespace=True, has_nodes=True, has_callers=True),
    "informer": Area(3, _generated(informers.sequence), own_namespace=True, has_callers=True),
    "form": Area(10, _generated(forms.sequence), own_namespace=True),
    "kubectl": Area(4, _on_manifest(clients.manifest_sequence)),
    "chart": Area(2, _generated(clients.chart_sequence), own_namespace=True),
    "deployment": _controller(workloads.deployment),
    "statefulset": _controller(workloads.statefulset),
    "daemonset": _controller(workloads.daemonset),
    "job": _controller(jobs.job),
    "cronjob": _controller(cronjobs.cronjob),
    "autoscaler": _controller(autoscalers.autoscaler, calls_back=True),
    "budget": _controller(budgets.budget),
    "quota": _controller(quotas.quota),
    "garbage": _controller(garbage.garbage),
    "endpoints": _controller(endpoints.endpoints),
    "binding": _controller(binding.binding),
}


def choose_area(names: list[str], seed: int) -> str:
    return Random(seed).choices(names, [AREAS[name].weight for name in names])[0]


def generate(name: str, seed: int, corpus: Corpus) -> Sequence:
    """Even seeds use ordinary values. Odd seeds add nulls, empty values and values near a limit."""
    return AREAS[name].generate(Random(f"{name} {seed}"), corpus, seed % 2 == 1)
