"""Changes a project's networks, names, ports and hosts in three steps: add, switch and delete.

Until the switch, whatever reached the old release still does. So a refused release has little to take back.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman_cli.compose.conversion import networking
from steersman_cli.compose.conversion._claims import PROJECT, project_of
from steersman_cli.compose.releases import _overlap, _ownership
from steersman_cli.compose.releases._contents import Contents, Plan
from steersman_cli.compose.releases._hostrouting import HostRouting
from steersman_cli.compose.releases._objects import PART_KINDS, Objects
from steersman_cli.compose.releases._pinning import key_of
from steersman_cli.compose.releases._states import Service, config_hash
from steersman_common.annotations import DNS_GROUP
from steersman_common.network.virtualaddresses import ADDRESS_OF
from steersman_common.pods.compose import CONFIG_HASH
from steersman_common.text.shell import shell_command


class Routing:
    """Brings the Services, NetworkPolicies and Ingresses of one project to those of a release."""

    def __init__(
        self,
        client: AsyncClient,
        objects: Objects,
        project: str,
        namespace: str,
        say: Callable[[str], None],
        *,
        is_rollback: bool,
    ) -> None:
        self._client = client
        self._objects = objects
        self._project = project
        self._namespace = namespace
        self._say = say
        self._hosts = HostRouting(objects, say, is_rollback=is_rollback)
        self._is_labelling_refused = False

    async def restrict(self, contents: Contents, names: Collection[str]) -> None:
        """Apply the new restrictions of some services' hosts, before anything of the release runs."""
        await self._hosts.restrict(_parts(contents, names))

    async def add_networks(self, contents: Contents, existing: Mapping[str, Service]) -> None:
        """Add a release's networks beside those that are in use."""
        await self._label_namespace(contents.dns_groups, is_final=False)
        networks = {key_of(policy): policy for policy in (*self.networks(), *contents.policies)}
        old = {name: service.workload["spec"]["template"] for name, service in existing.items()}
        new = {name: plan.template for name, plan in contents.services.items()}
        originals = [policy for policy in networks.values() if not _overlap.is_bridge(policy)]
        for policy in (*_overlap.bridges(originals, old, new), *contents.policies):
            await self._objects.put(_overlap.policy(self._objects.applied(policy), policy))

    def networks(self) -> list[Document]:
        """Return the manifests of the policies that belong to the whole project."""
        policies = self._objects.own(["NetworkPolicy"])
        return [_ownership.applied(policy) for policy in policies if _ownership.service_of(policy) is None]

    async def add_names(self, plan: Plan) -> None:
        """Create a new service's address and its free names, so that its dependencies can trust it by name."""
        for part in plan.parts:
            if _is_name(part) and self._objects.applied(part) is None:
                await self._objects.put(part)

    async def add(self, plan: Plan, old: Service | None, *, publishes: bool) -> None:
        """Prepare a service's parts for its new containers. New published ports and hosts wait, unless it `publishes`."""
        pods = [container.pod for container in old.containers] if old else []
        new_hash = config_hash(plan.workload)
        running = [pod.to_dict() for pod in pods if pod.metadata.annotations.get(CONFIG_HASH) != new_hash]
        for part in _without_hosts(plan.parts):
            applied = self._objects.applied(part)
            if part["kind"] == "NetworkPolicy":
                await self._objects.put(_overlap.policy(applied, part))
            elif applied is None and _overlap.is_balancer(part) and (not publishes or self._rivals(part)):
                continue
            else:
                await self._objects.put(_overlap.service(applied, part, running, plan.workload))
        if publishes:
            await self._hosts.add(plan.parts)

    async def switch(self, contents: Contents, names: Collection[str], leaving: Collection[str]) -> None:
        """Move the hosts and published ports of some services, and drop what only their old containers needed."""
        parts = _parts(contents, names)
        keys = set(map(key_of, parts))
        for part in parts:
            for rival in self._rivals(part):  # the cluster gives a port to one Service only
                if key_of(rival) not in keys and _ownership.service_of(rival) in (*names, *leaving):
                    await self._objects.delete(rival)
        # A host leaves its old port before that is closed. A published port is given up before it is taken.
        await self._hosts.switch(parts, {*names, *leaving})
        await self._hosts.delete_rest(parts, lambda service: service in leaving)
        for part in sorted(_without_hosts(parts), key=lambda part: bool(self._rivals(part))):
            await self._objects.put(part)

    async def delete_rest(self, contents: Contents, names: Collection[str], existing: Collection[str]) -> None:
        """Delete the networks that a release lacks, such parts of some services, and the parts without a service."""
        for policy in contents.policies:
            await self._objects.put(policy)
        keys = set(map(key_of, (*contents.policies, *_parts(contents, names))))

        def is_replaced(service: str | None) -> bool:
            return service in names or service not in existing

        await self._hosts.delete_rest(_parts(contents, names), is_replaced)
        for document in _without_hosts(self._objects.own(PART_KINDS)):
            if key_of(document) not in keys and is_replaced(_ownership.service_of(document)):
                await self._objects.delete(document)
        await self._label_namespace(contents.dns_groups, is_final=True)

    def _rivals(self, part: Document) -> list[Document]:
        """Return the project's other load balancers that have one of a load balancer's ports."""
        if not _overlap.is_balancer(part):
            return []
        ports = _overlap.ports_of(part).keys()

        def is_rival(other: Document) -> bool:
            is_other_balancer = key_of(other) != key_of(part) and _overlap.is_balancer(other)
            return is_other_balancer and bool(ports & _overlap.ports_of(other).keys())

        return self._objects.own(["Service"], is_rival)

    async def _label_namespace(self, groups: Iterable[str], *, is_final: bool) -> None:
        """Add the namespace to the DNS groups of the shared networks. If that `is_final`, it leaves the others."""
        wanted = {DNS_GROUP + group for group in groups}
        if self._is_labelling_refused or not (wanted or is_final):
            return
        labels = (await self._client.get("namespaces", self._namespace))["metadata"].get("labels", {})
        changes: dict[str, str | None] = dict.fromkeys(sorted(wanted - labels.keys()), "true")
        is_alone = all(project_of(document) == self._project for document in self._objects.live.values())
        if is_final and is_alone and labels.get(PROJECT) == self._project:  # or else others may need the label
            prefix = DNS_GROUP + networking.GROUP_PREFIX
            changes |= {key: None for key in labels.keys() - wanted if key.startswith(prefix)}
        if not changes:
            return
        try:
            await self._client.patch("namespaces", self._namespace, {"metadata": {"labels": changes}})
        except ApiError as error:
            if error.reason != "Forbidden":
                raise
            self._is_labelling_refused = True
            arguments = [f"{key}={value}" if value else f"{key}-" for key, value in changes.items()]
            self._say(
                "Warning: you may not change which projects share their names with this one. Use SERVICE.PROJECT, or ask "
                f"an administrator to run `{shell_command('steer label namespace {} {}', self._namespace, arguments)}`"
            )


def _parts(contents: Contents, names: Iterable[str]) -> list[Document]:
    return [part for name in names for part in contents.services[name].parts]


def _is_name(part: Document) -> bool:
    if part["kind"] != "Service":
        return False
    return part["spec"].get("clusterIP") == "None" or ADDRESS_OF in part["metadata"].get("annotations", {})


def _without_hosts(parts: Iterable[Document]) -> list[Document]:
    return [part for part in parts if part["kind"] != "Ingress"]
