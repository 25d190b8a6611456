"""The leader's tasks that kube-apiserver has too: CRDs, APIServices, and the upkeep of flow control and policies.

A member without controllers (`ApiServerConfig.has_controllers`) runs only these. It then has the objects that a bare
kube-apiserver creates: namespaces get no account and no CA, there are no classes, and nodes get no pod CIDR.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field

from steersman.client import AsyncClient
from steersman_common.process.cancellation import cancel_all
from steersman_control.api.cluster.members import MemberAddresses, Members
from steersman_control.api.context import ApiContext
from steersman_control.api.customresources.controller import DefinitionController
from steersman_control.api.flowcontrol import upkeep
from steersman_control.api.handlers import Handlers
from steersman_control.api.rest.aggregation import Aggregation
from steersman_control.api.webhooks.typechecking import check_policies
from steersman_control.ca.identity import Caller
from steersman_control.config.member import MemberConfig
from steersman_control.member import bootstrap
from steersman_control.member.supervision import Part, supervise
from steersman_control.store.backend import Backend


@dataclass(kw_only=True)
class ApiTasks:
    """The tasks and their dependencies. The member calls `run` for each term in which it leads."""

    config: MemberConfig
    context: ApiContext
    store: Backend
    handlers: Handlers
    client: AsyncClient
    caller: Caller
    members: Members
    addresses: MemberAddresses
    aggregation: Aggregation
    prepared_term: int = field(default=0, init=False)  # the last term whose initialization is complete

    async def run(self) -> None:
        """Initialize the term, then run the tasks until cancelled."""
        await self._prepare()
        await bootstrap.ensure_for_api(self.client, self.config.service_cidr, self.config.advertised_rest)
        await self._run_tasks({})

    async def _prepare(self) -> None:
        await self.members.write(self.config.name, self.addresses, self.caller.user)
        if self.config.dual_stack is not None:
            await bootstrap.ensure_dual_stack(self.store, self.config.dual_stack)

    async def _run_tasks(self, further: dict[str, Part]) -> None:
        """Mark the term as initialized, and run the tasks until cancelled."""
        config = self.config
        self.prepared_term = self.context.leadership.term
        dns_ip = config.dns_ip if config.apiserver.has_controllers else ""
        parts: dict[str, Part] = {
            **further,
            "api endpoints": lambda: bootstrap.keep_api_published(
                self.client, self.store, self.members, self.store.raft.status
            ),
            "services": lambda: bootstrap.keep_services(self.client, self.store, config.service_cidr, dns_ip),
            "api services": lambda: self.aggregation.reconcile(
                self.handlers, self.caller, lambda: self.members.announced
            ),
            "flow control defaults": lambda: upkeep.keep(self.client),
            "flow schemas": lambda: upkeep.report_dangling(self.context, self.client),
            "admission policies": lambda: check_policies(self.context, self.client),
            "custom resource definitions": DefinitionController(self.context, self.handlers, self.caller).run,
        }
        tasks = [asyncio.create_task(supervise(name, part), name=name) for name, part in parts.items()]
        try:
            await asyncio.gather(*tasks)
        finally:
            await cancel_all(*tasks)
