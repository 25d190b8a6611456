"""The controller for Ingresses and Gateways.

It runs in the leader, watches those objects, sends the proxy configuration to the nodes, and writes the objects' status.

Each object is translated when it changes. The controller then resolves conflicts between namespaces, joins all
translations, and sends the documents that changed. It sends nothing until its caches have synced, so the proxies keep
their current configuration until then.
"""

from __future__ import annotations

import asyncio
import dataclasses
import logging
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from steersman import ApiError, AsyncClient, Cache
from steersman._reconciliation.events import EventRecorder, reference
from steersman.clock import Clock, rfc3339
from steersman.types import ConfigMap, ObjectMeta, Service
from steersman.types.ingress import Ingress, IngressClass
from steersman.types.networking import PodPeer
from steersman.types.proxy import PORTS, Port, ProxyHost, ProxyPorts, Route
from steersman_common.components import switches
from steersman_common.components.ingressclass import ACTOR, Rule
from steersman_common.foreign.values import ENABLE_LB, disabled_nodes
from steersman_common.network import externaladdresses, mesh
from steersman_common.network.ipfamilies import FAMILIES, family_of
from steersman_common.network.networkpolicies import ParsedNetworkPolicy
from steersman_common.nodes.nodelabels import EXCLUDED
from steersman_common.settings import is_enabled
from steersman_control.autoscale.waking import Waking
from steersman_control.ingress import assembly, ingresses, proxyservice, reports, rules, traefik
from steersman_control.ingress.acme import requests as certificate_requests
from steersman_control.ingress.acme.awaited import awaited_secrets, without_ca
from steersman_control.ingress.acme.issuer import Issuer
from steersman_control.ingress.acme.settings import AcmeSettings
from steersman_control.ingress.gateway.addresses import Addressing
from steersman_control.ingress.gateway.listeners import holds
from steersman_control.ingress.gateway.statuses import Status
from steersman_control.ingress.gateway.translation import GatewayInputs, Outcome, Refusal, Translator
from steersman_control.ingress.gatewayobjects import GatewayObjects, Lookup
from steersman_control.ingress.gatewayservices import GatewayServices
from steersman_control.ingress.ledger import Ledger, LedgerStore
from steersman_control.ingress.metrics import CertificateMetrics
from steersman_control.ingress.nginx import globalsettings
from steersman_control.ingress.nginx.values import SETTINGS_KEY
from steersman_control.ingress.ownership import Ownership, reservations
from steersman_control.ingress.reach import Network, Reach
from steersman_control.ingress.statuswriter import IngressAddresses, StatusWrite, StatusWriter
from steersman_control.ingress.takenports import PortUsers, TakenPort
from steersman_control.ingress.translations import TranslatedIngresses, Translations
from steersman_control.ingress.workloadstates import Hosts, WorkloadStates
from steersman_control.sessions.documents import NetworkPolicyDocument, NodeDocument, PodDocument, RawObject
from steersman_control.sessions.earliest_timer import EarliestTimer
from steersman_control.sessions.feed import Feeds
from steersman_control.sessions.follower import Sleep
from steersman_control.sessions.published import ProxyHostDocument, ProxyPortsDocument, document
from steersman_control.sessions.shared import Mark
from steersman_control.views.expiredwarnings import on_warning_expired
from steersman_control.views.kinds import EventAge
from steersman_control.watchdog import WATCHDOG
from steersman_control.watchdog.cache import GuardedCache

log = logging.getLogger(__name__)

SERVICE_RETRY_S: Final = 5.0  # the delay before retrying a failed write of a Gateway's Service
DEBOUNCE_S: Final = 0.005  # batches changes that arrive together
NODE_PAUSE_S = 0.001  # debounce time for node changes, per node, because each update scans all nodes

Tables = Mapping[str, Iterable[rules.Rule]]


class IngressController:
    """Configures the proxies while this member is the leader.

    `has_pool` is true if LoadBalancer Services get their own addresses. Without `waking`, no route's workload is known.
    `on_publish` gets the routes by host, and the nodes that run no proxy.
    """

    def __init__(
        self,
        client: AsyncClient,
        feeds: Feeds,
        clock: Clock,
        sleep: Sleep = asyncio.sleep,
        acme: AcmeSettings | None = None,
        *,
        exclusive_hosts: bool = False,
        has_pool: bool = False,
        waking: Waking | None = None,
        on_publish: Callable[[Mapping[str, tuple[Route, ...]], tuple[str, ...]], None] = lambda _hosts, _nodes: None,
    ) -> None:
        self._on_publish = on_publish
        self._exclusive_hosts = exclusive_hosts
        self._has_pool = has_pool
        self._client = client.acting_as(ACTOR)
        self._feeds = feeds
        self._clock = clock
        self._sleep = sleep
        self._events = EventRecorder(client, ACTOR, clock)
        self._changed = asyncio.Event()
        self._nodes_changed = EarliestTimer(self._changed.set)
        self._ingresses: Cache[Ingress] = GuardedCache(client, Ingress)
        self._classes: Cache[IngressClass] = GuardedCache(client, IngressClass)
        self._warnings: Cache[EventAge] = GuardedCache(client, EventAge, fields="type=Warning")
        self._gateways = GatewayObjects(client, self._changed.set, sleep)
        self._lookup = Lookup(feeds)
        self._secret = partial(self._lookup, "Secret")
        self._certificate_metrics = CertificateMetrics(self._secret)
        self._issuer = (
            Issuer(acme, client, clock, self._secret, self._node_addresses, self._changed.set) if acme else None
        )
        self._translator = Translator()
        self._outcome = Outcome()
        self._service = proxyservice.ProxyService(client.acting_as(ACTOR))
        self._gateway_services = GatewayServices(self._client, self._lookup)
        self._port_users = PortUsers()
        self._status_writer = StatusWriter(self._client, clock)
        self._ingress_addresses = IngressAddresses(self._client, self._ingresses, clock)
        self._retry = EarliestTimer(self._changed.set)
        self._translations = Translations(self._events, self._changed.set)
        self._hosts: dict[str, tuple[Route, ...]] = {}
        self._workload_states = WorkloadStates(waking, self._publish_hosts) if waking is not None else None
        self._ports: tuple[Port, ...] | None = None
        self._excluded: tuple[str, ...] = ()
        self._reported: set[tuple[str, str]] = set()  # uid and message
        self._ledger_store = LedgerStore(self._client)
        self._ledger: Ledger | None = None  # has the seniority of all claims; the stored ledger has only some
        self._refusals: dict[tuple[str, str], Refusal] = {}
        self._watched_namespaces: set[str] = set()  # namespaces whose pods affect whether a backend is reachable
        for cache in (self._ingresses, self._classes):
            cache.subscribe(lambda _old, _new: self._changed.set())
        feeds.on_document_change("Node", self._node_changed)
        feeds.on_document_change("Pod", self._pod_changed)
        feeds.on_document_change("Service", self._service_changed)
        feeds.on_change(self._dependency_changed)
        on_warning_expired(self._warnings, ACTOR, self._warn_again)
        if self._issuer is not None:
            self._issuer.follow_warnings(self._warnings)

    def _warn_again(self, uid: str) -> None:
        self._reported = {report for report in self._reported if report[0] != uid}
        self._changed.set()

    def _node_changed(self, old: NodeDocument | None, new: NodeDocument | None) -> None:
        """Schedule an update if a node's addresses or eligibility changed. Ignore the frequent status changes."""
        before, after = (
            [
                (proxy_node.addresses, proxy_node.name, proxy_node.metadata.labels.get(ENABLE_LB), proxy_node.lost)
                for proxy_node in filter(None, [node])
                if EXCLUDED not in proxy_node.metadata.labels
            ]
            for node in (old, new)
        )
        if before != after:
            self._nodes_changed.at(asyncio.get_running_loop().time() + len(self._feeds.nodes) * NODE_PAUSE_S)

    def _pod_changed(self, old: PodDocument | None, new: PodDocument | None) -> None:
        pod = new or old
        if pod is not None and pod.namespace in self._watched_namespaces and (old and old.peer) != (new and new.peer):
            self._changed.set()

    def _service_changed(self, old: RawObject | None, new: RawObject | None) -> None:
        """Trigger an update if a Service has taken or released a port of the proxies."""
        service = new or old
        if service is not None and self._port_users.update(service.key, Service.decode(new.raw) if new else None):
            self._changed.set()

    def _dependency_changed(self, kind: str, key: str | None) -> None:
        """Trigger an update if a changed Service, Secret, ConfigMap, Namespace or NetworkPolicy may affect routing."""
        if key is None or kind in ("Namespace", "NetworkPolicy") or (kind, key) in self._lookup.looked_up:
            self._changed.set()

    async def run(self) -> None:
        """Watch and reconcile until cancelled."""
        async with asyncio.TaskGroup() as group:
            for part in (self._ingresses, self._classes, self._gateways, self._events, self._warnings):
                group.create_task(part.run())
            if self._issuer is not None:
                group.create_task(self._issuer.run())
            if self._workload_states is not None:
                group.create_task(self._workload_states.run())
            await self._ingresses.synced()
            await self._classes.synced()
            await self._warnings.synced()
            await self._gateways.synced.wait()
            await self._feeds.synced()
            for service in self._feeds.documents("Service"):  # the feeds can be older than this controller
                self._service_changed(None, service)
            self._ledger = self._ledger or await self._ledger_store.load()
            try:
                while True:
                    self._changed.clear()
                    await self._update()
                    await self._changed.wait()
                    await self._sleep(DEBOUNCE_S)
            finally:
                self._certificate_metrics.update(())  # a former leader would not see renewals

    async def _update(self) -> None:
        """Decide what is served, send it to the nodes, and report it on the objects."""
        self._lookup.begin_round()
        self._port_users.begin_round(node.addresses for node in self._feeds.nodes.list())
        addresses, previous_ledger = self._addresses(), self._ledger
        settings = globalsettings.parse(self._config_map_data(SETTINGS_KEY) or {}, self._config_map_data)
        rule = self._class_rule()
        settings = dataclasses.replace(settings, behind_traefik=rule.switch.closed)
        translated = self._translations.update(filter(rule.serves, self._ingresses.list()), settings)
        gateways = self._translate_gateways(addresses, translated)
        # Decide which namespace gets each contested host, path and certificate.
        claims = [*(claim for _, ingress in translated for claim in ingress.claims), *gateways.claims]
        reserved = reservations(self._feeds.documents("Namespace"))
        ownership = Ownership(
            claims,
            reserved,
            None if previous_ledger is None else previous_ledger.seniority,
            exclusive=self._exclusive_hosts,
        )
        refusals = reports.refusals(claims, ownership)
        statuses = gateways.statuses
        if refusals != self._refusals:  # the statuses were computed with the previous refusals
            self._refusals = refusals
            statuses = self._translate_gateways(addresses, translated).statuses
        # Build the route tables and ports from the granted claims, and remove forbidden backends.
        awaited = awaited_secrets((ingress for ingress, _ in translated), self._secret)
        tables, ports = assembly.combine(
            [ingress for _, ingress in translated], gateways, ownership, settings.default_certificate, awaited
        )
        backends = traefik.Backends(self._lookup)
        tables = {name: list(map(backends.rule, table_rules)) for name, table_rules in tables.items()}
        ports = tuple(map(backends.port, ports))
        reach = Reach(self._network())
        tables = {name: [reach.rule(rule) for rule in table_rules] for name, table_rules in tables.items()}
        ports = reach.ports(ports, claims)
        if self._issuer is not None:
            self._issuer.follow(
                certificate_requests.collect(translated, gateways.listeners, claims, ownership, self._secret)
            )
            tables, ports = self._issuer.add_routes(tables, ports)
        ports = assembly.with_client_settings(ports, settings.clients)
        hosts = assembly.routes_by_host(tables, ownership, reserved, gateways.listener_domains)
        if self._workload_states is not None:
            hosts = await self._workload_states.fill(hosts)
        self._publish(tables, ports, hosts)
        self._certificate_metrics.update(ports)
        # Record events, save the decisions for the next leader, and write the Services and statuses.
        backend_warnings = (reports.Report(obj, reports.UNSUPPORTED, problem) for obj, problem in backends.problems)
        taken = list(filter(None, (self._port_users.taken("TCP", port, addresses) for port in ingresses.PORTS)))
        self._record(
            [
                *reports.warnings(translated, gateways, ownership, reach),
                *reports.taken_ports((ingress for ingress, _ in translated), taken, gateways),
                *backend_warnings,
                *(without_ca(awaited) if self._issuer is None else ()),
                *self._settings_warnings(settings),
                *self._status_writer.reports,
                *self._ingress_addresses.reports(ingress for ingress, _ in translated),
            ]
        )
        assignment = gateways.assignment
        self._ledger = Ledger(
            ownership.seniority,
            assignment.users,
            assignment.proxy_ports,
            holds(gateways.listeners),
        )
        await self._ledger_store.save(
            replace(self._ledger, seniority=ownership.contested_seniority()),
            has_listener_sets=any(entry.owner is not entry.gateway for entry in gateways.listeners),
        )
        await self._keep_services(gateways)
        writes = await self._ingress_addresses.withdrawals(filter(rule.is_switched_off, self._ingresses.list()))
        writes += self._address_writes(translated, addresses, taken)
        await self._write([*writes, *map(self._status_write, statuses)])

    def _cluster_settings(self) -> Mapping[str, str]:
        system = self._feeds.get("Namespace", "kube-system")
        return system.metadata.annotations if system is not None else {}

    def _excluded_nodes(self) -> set[str]:
        """Return the nodes that must not serve Ingresses. On k3s, ServiceLB's label also limits Traefik."""
        labels = {node.name: node.metadata.labels for node in self._feeds.nodes.list()}
        disabled = set() if self._has_pool else disabled_nodes(labels)
        return disabled | {name for name in labels if EXCLUDED in labels[name]}

    def _eligible_nodes(self) -> list[NodeDocument]:
        excluded = self._excluded_nodes()
        return [node for node in self._feeds.nodes.list() if node.name not in excluded]

    def _serving_nodes(self) -> list[NodeDocument]:
        return proxyservice.reachable(self._eligible_nodes())

    def _config_map_data(self, key: str) -> Mapping[str, str] | None:
        config_map: ConfigMap | None = self._lookup("ConfigMap", key)
        return config_map.data if config_map is not None else None

    def _settings_warnings(self, settings: globalsettings.GlobalSettings) -> Iterator[reports.Report]:
        for problem in settings.problems:
            yield reports.Report(self._lookup("ConfigMap", SETTINGS_KEY), reports.NOT_SERVED, problem)

    def _network(self) -> Network:
        policies: dict[str, list[ParsedNetworkPolicy]] = {}
        for policy in self._feeds.documents("NetworkPolicy"):
            assert isinstance(policy, NetworkPolicyDocument)
            policies.setdefault(policy.namespace, []).append(policy.policy)
        self._watched_namespaces.clear()

        def pods(namespace: str) -> list[PodPeer]:
            self._watched_namespaces.add(namespace)
            return [pod.peer for pod in self._feeds.pods.list(namespace) if pod.peer is not None]

        namespaces = {namespace.name: namespace.metadata for namespace in self._feeds.documents("Namespace")}
        return Network(self._lookup, namespaces, policies, pods)

    def _addresses(self) -> tuple[str, ...]:
        """Return the shared address of the proxies' Service, or else the nodes' addresses."""
        self._lookup.looked_up.add(("Service", proxyservice.KEY))
        service_addresses = proxyservice.addresses(self._feeds.get("Service", proxyservice.KEY))
        return service_addresses or self._public_addresses() or _listed_addresses(self._serving_nodes())

    def _public_addresses(self) -> tuple[str, ...]:
        """Return only the nodes' public addresses, as k3s does, because external-dns publishes every address.

        If all such nodes are lost, the last addresses stay, so that an outage does not put private ones into DNS.
        """
        if not is_enabled(self._feeds.get("Namespace", "kube-system"), externaladdresses.ENABLED):
            return ()
        nodes = self._eligible_nodes()
        public = {address for node in nodes for address in externaladdresses.public_addresses(node.addresses)}
        public_nodes = [node for node in nodes if public.intersection(_listed_addresses([node]))]
        addresses = _listed_addresses(proxyservice.reachable(public_nodes))
        return tuple(address for address in addresses if address in public)

    def _node_addresses(self) -> list[str]:
        return sorted(filter(None, (node.address("InternalIP") for node in self._serving_nodes())))

    async def _keep_services(self, gateways: Outcome) -> None:
        nodes = {node.name: _proxy_addresses(node) for node in self._serving_nodes()}
        exists = self._feeds.get("Service", proxyservice.KEY) is not None
        try:
            await self._service.keep(proxyservice.desired_objects(self._ports or (), nodes), exists=exists)
        except ApiError as error:
            log.warning("cannot update the Service of the Ingress proxies: %s", error)
        services, problems = self._gateway_services, self._gateway_services.problems
        await services.keep(gateways.gateways, gateways.own, self._ports or (), nodes)
        if services.problems != problems:
            self._changed.set()  # run another update, to report the problems in the Gateways' status
        elif problems:
            self._retry.at(asyncio.get_running_loop().time() + SERVICE_RETRY_S)

    # --- proxy configuration ---

    def _class_rule(self) -> Rule:
        controllers = {ingress_class.name: ingress_class.spec.controller for ingress_class in self._classes.list()}
        return Rule.of(controllers, self._cluster_settings())

    def _translate_gateways(self, addresses: tuple[str, ...], translated: TranslatedIngresses) -> Outcome:
        objects = self._gateways.all()
        if not any(objects.values()):
            return Outcome()
        port_users = self._ledger.ports if self._ledger is not None else {}
        claims = {
            ("TCP", number): protocol
            for number, protocol in ingresses.PORTS.items()
            if translated and port_users.get(f"TCP/{number}", protocol) == protocol
        }
        labels = {namespace.key: namespace.metadata.labels for namespace in self._feeds.documents("Namespace")}
        nodes = {entry.address for node in self._feeds.nodes.list() for entry in node.addresses}
        proxy_ports = self._ledger.proxy_ports if self._ledger is not None else {}
        problems = self._gateway_services.problems
        public = {
            address for node in self._eligible_nodes() for address in externaladdresses.public_addresses(node.addresses)
        }
        addressing = Addressing(addresses, nodes, self._has_pool, proxy_ports, problems, self._port_users, public)
        held = self._ledger.listeners if self._ledger is not None else None
        schemas = self._gateways.status_schemas()
        inputs = GatewayInputs(
            objects, self._lookup, labels, addressing, claims, port_users, self._refusals, held, schemas
        )
        try:
            self._outcome = WATCHDOG.call(None, self._translator.translate, inputs, rfc3339(self._clock.now()))
        except Exception:
            log.exception("cannot translate Gateways: keeping their previous configuration")
            self._outcome.statuses = []
        return self._outcome

    def _publish(self, tables: Tables, ports: tuple[Port, ...], hosts: dict[str, tuple[Route, ...]]) -> None:
        """Send the changed parts of the configuration to the nodes."""
        mesh_tables = {name: table_rules for name, table_rules in tables.items() if mesh.is_table(name)}
        self._feeds.need_for_proxies(_needed_objects(ports, tables), _needed_objects((), mesh_tables))
        published = self._feeds.published[ProxyHostDocument.KIND]
        has_same_hosts = hosts.keys() == self._hosts.keys()
        self._publish_hosts(hosts)
        excluded = tuple(sorted(self._excluded_nodes()))
        if (ports, excluded) != (self._ports, self._excluded) or not has_same_hosts:
            metadata, names = ObjectMeta(name=PORTS), tuple(sorted(hosts))
            proxy_ports = ProxyPorts(metadata=metadata, ports=ports, hosts=names, excluded=excluded)
            self._feeds.published[ProxyPortsDocument.KIND].publish(PORTS, document(proxy_ports))
        for key in published.documents.keys() - hosts.keys():  # including those of an earlier leader
            published.publish(key, None)
        self._hosts, self._ports, self._excluded = hosts, ports, excluded
        self._on_publish(hosts, excluded)

    def _publish_hosts(self, hosts: Hosts) -> None:
        for key, routes in hosts.items():
            if self._hosts.get(key) != routes:
                table, _, domain = key.partition("/")
                host = ProxyHost(metadata=ObjectMeta(name=domain, namespace=table), routes=routes)
                self._feeds.published[ProxyHostDocument.KIND].publish(key, document(host))
                self._hosts[key] = routes

    # --- events and statuses ---

    def _record(self, warnings: Iterable[reports.Report]) -> None:
        """Record an event for each warning that is new."""
        reported = set()
        for obj, reason, message in warnings:
            if (obj.uid, message) not in self._reported:
                self._events.record(reference(obj), "Warning", reason, message)
            reported.add((obj.uid, message))
        self._reported = reported

    def _address_writes(
        self, translated: TranslatedIngresses, addresses: Sequence[str], taken: Sequence[TakenPort]
    ) -> Iterator[StatusWrite]:
        """Yield patches for the Ingresses' status addresses. An Ingress whose claims were all refused gets no address."""
        switch = switches.read(switches.INGRESS, self._cluster_settings())
        for ingress, _ in translated:
            if switch.keeps(ingress.uid) and self._ingress_addresses.has_foreign_address(ingress):
                continue  # the add-on detector needs to see it, and then gives the Ingress up
            refusal = self._refusals.get((ingress.KIND, ingress.key))
            desired = () if refusal is not None and refusal.whole else addresses
            if write := self._ingress_addresses.write_for(ingress, desired, taken):
                yield write

    def _status_write(self, status: Status) -> StatusWrite:
        """Return a Gateway API status patch. It requires the observed revision, because controllers share status lists."""
        obj, new_status = status
        patch = {"metadata": {"resourceVersion": obj.metadata.resource_version}, "status": new_status}
        resource = self._gateways.resource(type(obj))
        return StatusWrite(
            obj, self._client.patch_request(resource, obj.name, patch, obj.namespace, subresource="status")
        )

    async def _write(self, writes: list[StatusWrite]) -> None:
        writer = self._status_writer
        failing = {report.obj.uid for report in writer.reports}
        await writer.write(writes)
        if any(report.obj.uid not in failing for report in writer.reports):
            self._changed.set()  # run another update, to record the warnings
        elif writer.retry_s:
            self._retry.at(asyncio.get_running_loop().time() + writer.retry_s)


def _needed_objects(ports: Iterable[Port], tables: Tables) -> Iterator[Mark]:
    """Yield the Secrets and ConfigMaps that the proxies need."""
    for port in ports:
        for chain in port.chains:
            yield from (("Secret", name) for name in chain.certificates)
            if chain.client_validation is not None:
                yield from rules.named_authorities(chain.client_validation.authorities)
            for backend in chain.backends:
                yield from rules.named_by(backend)
    for table_rules in tables.values():
        for rule in table_rules:
            yield from rules.named_by_route(rule.route)


def _listed_addresses(nodes: Sequence[NodeDocument]) -> tuple[str, ...]:
    """Return the nodes' external or else internal addresses. Nodes behind one router share an address."""
    return tuple(
        address
        for family in FAMILIES
        for address in sorted({node.address("ExternalIP", "InternalIP", family=family) for node in nodes})
        if address
    )


def _proxy_addresses(node: NodeDocument) -> tuple[str, ...]:
    """Return a node's internal address of each of the cluster's families."""
    return node.address("InternalIP"), *(
        node.address("InternalIP", family=family_of(cidr)) for cidr in node.pod_cidrs[1:]
    )
