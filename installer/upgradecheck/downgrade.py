"""The checks of a rollback: which objects depend on a default or a feature that the older release lacks."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Collection, Iterator
from functools import partial
from typing import Final

from control.autoscale import adapters
from control.autoscale.prometheus import names as metric_names
from control.autoscale.proposals import custom_metric_names
from control.autoscale.requestcounts import is_request_rate
from control.promql.annotations import queries_in
from installer.upgradecheck import podfields, storage, workloads
from installer.upgradecheck.report import Finding, Report
from installer.upgradecheck.state import Cluster, label, pages
from node.volumes.pods.volumes import VOLUME_GID
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.types import KubeObject, Namespace, Node, Pod, Service
from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim, StorageClass
from steersman.v1 import cluster_pb2 as pb
from steersman_common import foreign, prometheusconnection, scaledtozero
from steersman_common.annotations import OBSERVED_ADDRESS
from steersman_common.backups import results as backups
from steersman_common.backups.retention import Retention
from steersman_common.checks.findings import Status
from steersman_common.cluster.versions import Build
from steersman_common.components import switches
from steersman_common.components.effects import of_settings, read_state
from steersman_common.foreign.values import TRAEFIK_CLASS
from steersman_common.network import ingressproxy, nodebalancer
from steersman_common.network.ipfamilies import IPV6
from steersman_common.network.podencryption import published_keys
from steersman_common.network.proxymetrics import REQUESTS_METRIC, lacks_default
from steersman_common.newdefaults import DEFAULTS, Default
from steersman_common.notfound import ignoring
from steersman_common.pods import compose, exits
from steersman_common.pods.agentfeatures import FEATURES, Feature, features_of
from steersman_common.pods.containeroptions import RECENT_SINCE, valid_options_of
from steersman_common.volumes import failover, trash
from steersman_common.volumes.data import HELD, SALVAGED_FROM, is_held_for_live_copy

Find = Callable[[AsyncClient, Namespace], AsyncIterator[str]]  # describes the objects that depend on a feature
Describe = Callable[[Pod], Iterator[str]]  # says what would happen to a pod, as the rest of a sentence

STOP_ENVOY: Final = f"pkill -U {ingressproxy.USER} -f /envoy/bootstrap.json"


async def _k3s(client: AsyncClient, settings: Namespace) -> AsyncIterator[str]:
    if not foreign.is_enabled(settings.metadata.annotations):
        return
    installed = foreign.installed(await client.list("IngressClass"))
    for kind in ("Ingress", "Service", "Node"):
        for item in await client.list(kind):
            name, findings = label(kind, KubeObject.from_dict(item)), foreign.review({"kind": kind, **item}, installed)
            effects = {finding.key: finding.effect for finding in findings if finding.needs_default}
            if TRAEFIK_CLASS in effects:
                yield f"{name} would no longer be served, because of its class {TRAEFIK_CLASS}"
            elif restrictions := [key for key, effect in effects.items() if effect == foreign.CLOSED]:
                yield f"{name} would be OPEN: it would be served without {', '.join(restrictions)}"
            elif effects:
                yield f"{name} would lose the effect of {', '.join(effects)}"


async def _load_balancers(client: AsyncClient, _settings: Namespace) -> AsyncIterator[str]:
    for service in await client.list(Service):
        if nodebalancer.condition_of(service) and service.key != nodebalancer.PROXY_SERVICE:
            yield f"{label('service', service)} would no longer be served at the nodes' addresses"


async def _components(client: AsyncClient, _settings: Namespace) -> AsyncIterator[str]:
    state = await read_state(client)
    unknown = (*switches.CHOICES.values(), *switches.DETECTIONS.values())
    for effect in of_settings(state, {key: value for key, value in state.settings.items() if key not in unknown}):
        yield effect


async def _trash(client: AsyncClient, settings: Namespace) -> AsyncIterator[str]:
    classes = {storage_class.name: storage_class for storage_class in await client.list(StorageClass)}
    for volume in await client.list(PersistentVolume):
        if trash.period_of(volume, classes.get(volume.spec.storage_class_name), settings):
            yield f"{label('pv', volume)} would be erased as soon as its claim is deleted"


async def _ipv6(client: AsyncClient, _settings: Namespace) -> AsyncIterator[str]:
    for service in await client.list(Service):
        if address := IPV6.first(service.spec.cluster_ips):
            yield f"{label('service', service)} has the address {address}"
    for node in await client.list(Node):
        if cidr := IPV6.first(node.spec.pod_cidrs):
            yield f"{label('node', node)} has the pod range {cidr}"


async def _pods(describe: Describe, client: AsyncClient, _settings: Namespace) -> AsyncIterator[str]:
    """Examine every workload's template, and the unfinished pods, which may be from an earlier template."""
    documents: dict[str, list[Document] | str] = {}
    for kind in workloads.KINDS:
        documents[kind.partition(".")[0]] = [item async for page in pages(client, kind) for item in page]
    cluster = Cluster(set(), {}, documents)
    pods = {workload.label: workload.pod for workload in workloads.workloads(cluster)}
    pods |= {label("pod", pod): pod for pod in cluster.views("pods", Pod) if not pod.finished}
    for name, pod in pods.items():
        for effect in describe(pod):
            yield f"{name} {effect}"


def _container_options(pod: Pod) -> Iterator[str]:
    if keys := valid_options_of(pod).recent_keys():
        yield f"would lose the effect of {', '.join(keys)} when its container next starts"


def _agent_feature(feature: Feature, pod: Pod) -> Iterator[str]:
    if feature in features_of(pod.spec.to_dict()):
        yield f"would lose the effect of {feature.name} when its container next starts"


def _image_digests(pod: Pod) -> Iterator[str]:
    if compose.IMAGE_DIGEST in pod.metadata.annotations and "@" in pod.spec.containers[0].image:
        yield "names its image by digest, which the registry would keep for only a week once the tag has moved"


async def _held_claims(client: AsyncClient, _settings: Namespace) -> AsyncIterator[str]:
    for claim in await client.list(PersistentVolumeClaim):
        if reason := claim.metadata.annotations.get(HELD):
            yield f"{label('pvc', claim)} would be given to new pods, although it is held: {reason}"


async def _salvaged_claims(client: AsyncClient, _settings: Namespace) -> AsyncIterator[str]:
    for claim in await client.list(PersistentVolumeClaim):
        if backup_id := claim.metadata.annotations.get(SALVAGED_FROM):
            yield f"{label('pvc', claim)} lacks files of the damaged backup {backup_id}, which could then be pruned"


async def _restored_live_copies(client: AsyncClient, _settings: Namespace) -> AsyncIterator[str]:
    for claim in await client.list(PersistentVolumeClaim):
        if is_held_for_live_copy(claim.to_dict()):
            yield f"{label('pvc', claim)} has a live copy, and would lose its hold in a clone, a backup or a snapshot"


async def _volume_groups(client: AsyncClient, _settings: Namespace) -> AsyncIterator[str]:
    for volume in await client.list(PersistentVolume):
        if group := volume.metadata.annotations.get(VOLUME_GID):
            yield f"{label('pv', volume)} would no longer give its pods the group {group}"


async def _exited_services(client: AsyncClient, _settings: Namespace) -> AsyncIterator[str]:
    async for page in pages(client, "replicasets.apps"):
        for replica_set in map(KubeObject.from_dict, page):
            if exits.recorded(replica_set.metadata.annotations):
                yield f"{label('replicaset', replica_set)} has exited, and would run again once its pod is gone"


async def _envoy_sandbox(client: AsyncClient, _settings: Namespace) -> AsyncIterator[str]:
    for node in await client.list(Node):
        yield f"{label('node', node)} would give no new routes or endpoints to an Envoy that is already running"


async def _autoscaler_metrics(client: AsyncClient, _settings: Namespace) -> AsyncIterator[str]:
    for autoscaler in await client.list(HorizontalPodAutoscaler):
        queries = queries_in(autoscaler.metadata.annotations)
        for name in custom_metric_names(autoscaler.spec.metrics):
            if name in queries or REQUESTS_METRIC in metric_names.relevant(name):
                yield f"{label('hpa', autoscaler)} would lose its metric {name}, and not start its target from zero"


async def _request_counts(client: AsyncClient, _settings: Namespace) -> AsyncIterator[str]:
    with ignoring("NotFound"):
        await client.get("secrets", prometheusconnection.NAME, prometheusconnection.NAMESPACE)
        return
    specs = [api_service["spec"] for api_service in await client.list("APIService")]
    adapted = {spec.get("group") for spec in specs if spec.get("service")}
    for autoscaler in await client.list(HorizontalPodAutoscaler):
        rates = filter(is_request_rate, autoscaler.spec.metrics)
        groups = {adapters.CUSTOM if metric.object else adapters.EXTERNAL for metric in rates}
        if groups - adapted and not lacks_default(autoscaler):
            effect = ", and its target would stay at zero" if scaledtozero.is_at_zero(autoscaler) else ""
            yield f"{label('hpa', autoscaler)} would lose its request rate{effect}"


async def _stopped_targets(client: AsyncClient, _settings: Namespace) -> AsyncIterator[str]:
    for autoscaler in await client.list(HorizontalPodAutoscaler):
        is_stopped = any(condition.reason == scaledtozero.DISABLED for condition in autoscaler.status.conditions)
        if is_stopped and autoscaler.spec.min_replicas == 0:
            yield f"{label('hpa', autoscaler)} would start its stopped target when there is load"


async def _nodes_behind_nat(client: AsyncClient, _settings: Namespace) -> AsyncIterator[str]:
    for node in await client.list(Node):
        if node.metadata.annotations.get(OBSERVED_ADDRESS) and published_keys(node):
            yield f"{label('node', node)} is behind NAT, so its pods may no longer reach those of other nodes"


async def _backup_retention(client: AsyncClient, _settings: Namespace) -> AsyncIterator[str]:
    with ignoring("NotFound", "MethodNotAllowed"):  # there is no schedule, or the leader's version has none
        status = await client.transport.unary("Cluster", "GetBackupSchedule", pb.BackupScheduleRequest())
        if (retention := Retention.of(status.schedule)).has_periods:
            yield f"the backup schedule keeps {retention} backups, and would keep all until its repository is full"


async def _incremental_backups(client: AsyncClient, _settings: Namespace) -> AsyncIterator[str]:
    with ignoring("NotFound"):
        record = (await client.get("configmaps", backups.RECORD_NAME, backups.RECORD_NAMESPACE)).get("data", {})
        if record.get("format", "1") != "1":
            yield f"backup {record.get('id')} is incremental, so the cluster could not recover a dead node from it"
    with ignoring("NotFound", "MethodNotAllowed"):
        status = await client.transport.unary("Cluster", "GetBackupSchedule", pb.BackupScheduleRequest())
        if status.incremental:
            yield "the backup schedule makes incremental backups, and could neither read nor free those that exist"


async def _replicated_volumes(client: AsyncClient, _settings: Namespace) -> AsyncIterator[str]:
    for volume in await client.list(PersistentVolume):
        if failover.is_replicated(volume):
            yield f"{label('pv', volume)} is replicated, and could not be mounted"
    for trashed in await client.list(trash.TrashedVolume):
        if failover.is_replicated(trashed.volume):
            yield f"the trashed volume {trashed.name} is replicated, and could not be used"


async def _replicated_classes(client: AsyncClient, _settings: Namespace) -> AsyncIterator[str]:
    for storage_class in await client.list(StorageClass):
        if failover.is_replicated_class(storage_class.to_dict()):
            yield f"{label('storageclass', storage_class)} would give new claims no failover copy"


async def _reopened(default: Default, _client: AsyncClient, settings: Namespace) -> AsyncIterator[str]:
    is_in_use = settings.metadata.annotations.get(default.annotation, "false") != "false"
    if is_in_use and (effect := default.loss or default.risk):
        yield f"after the rollback, {effect}"


# Each check's function and fix, by its name for --ignore-check. The loss of any other default is only a warning.
CHECKS: Final[dict[str, tuple[Find, str]]] = {
    foreign.DEFAULT_NAME: (_k3s, "replace these settings as docs/reference/k3s.md describes, or delete the objects"),
    "load-balancer-on-nodes": (_load_balancers, "use node ports, or give the members --load-balancer-addresses"),
    "components": (
        _components,
        (
            "give these Ingresses the IngressClass of your own controller. For Services, run `steer annotate namespace "
            f"kube-system {nodebalancer.ENABLED}=false --overwrite`, or give them your load balancer's class"
        ),
    ),
    "volume-trash": (_trash, "restore or erase the trashed volumes, and run `steer volume trash --period 0`"),
    "ipv6": (_ipv6, "IPv6 cannot be turned off, so keep this release or restore a backup from before IPv6"),
    "container-options": (
        partial(_pods, _container_options),
        "remove the keys and run `steer compose up`, or take these services down",
    ),
    "probe-variables": (partial(_pods, podfields.probe_variables), "write the values into the probes' commands"),
    "nested-mounts": (partial(_pods, podfields.nested_mounts), "combine the volumes in one projected volume"),
    "nested-files": (partial(_pods, podfields.nested_files), "combine the volumes in one projected volume"),
    "image-digests": (
        partial(_pods, _image_digests),
        "afterwards, run that version's `steer compose up`. It replaces the pods, and the hosts of `x-ports` then return 503",
    ),
    "held-claims": (_held_claims, "run `steer why` for each claim, and follow its advice"),
    "salvaged-claims": (
        _salvaged_claims,
        (
            "if a repair could still bring those files back, copy the repository first. Check these claims before pods "
            "use them after a restore, because the older version does not hold them again"
        ),
    ),
    "restored-live-copies": (_restored_live_copies, "check the files of these claims, and release or delete them"),
    "volume-groups": (_volume_groups, "add the group to the pods' supplementalGroups, and remove the annotation"),
    "exited-services": (_exited_services, "if a service must not run again, run `steer compose stop SERVICE`"),
    "envoy-sandbox": (
        _envoy_sandbox,
        (
            f"after the rollback, run `{STOP_ENVOY}` as root on one node at a time. This drops the node's Ingress and "
            "mesh connections, until its agent starts a new Envoy some seconds later"
        ),
    ),
    "autoscaler-metrics": (_autoscaler_metrics, "use other metrics, or set minReplicas high enough for the load"),
    "request-counts": (
        _request_counts,
        (
            "run `steer monitoring install`, or set minReplicas high enough for the load. Ignore this check if the "
            "members have --autoscaler-metrics"
        ),
    ),
    "stopped-targets": (_stopped_targets, "set minReplicas to 1, which leaves a stopped target alone"),
    "nodes-behind-nat": (_nodes_behind_nat, "drain these nodes, or connect them with a VPN"),
    "backup-retention": (
        _backup_retention,
        (
            "it prunes again after the next upgrade. Until then, run `steer backup prune` of this version with the same "
            "counts. A schedule or a prune with only --keep would delete the older daily, weekly and monthly backups"
        ),
    ),
    "replicated-volumes": (
        _replicated_volumes,
        "clone each claim into a claim of the class local, and delete the replicated claims and their trash",
    ),
    "sparse-copies": (
        storage.copies_without_room,
        "free space on these nodes. Otherwise the volumes keep working, but their failover copies get no more updates",
    ),
    "shrunk-volumes": (
        storage.shrunk_volumes,
        (
            "free space on their disks until `df` shows their whole size again, or their writes will fail early. To go "
            "back anyway, run `sudo btrfs filesystem resize max PATH` on each node afterwards"
        ),
    ),
    "replicated-classes": (_replicated_classes, "delete these classes after the rollback"),
    "incremental-backups": (
        _incremental_backups,
        "make a backup right after the rollback. Keep a `steer` of this version, to restore and prune the earlier ones",
    ),
    **{
        feature.check: (
            partial(_pods, partial(_agent_feature, feature)),
            f"remove `{feature.name}` from these workloads, and replace their pods",
        )
        for feature in FEATURES
    },
}
# A rollback is an emergency path, so findings that may be harmless do not stop it.
WARNINGS: Final = frozenset(
    (
        "nested-files",
        "image-digests",
        "exited-services",
        "envoy-sandbox",
        "stopped-targets",
        "nodes-behind-nat",
        "replicated-classes",
        "sparse-copies",
        "salvaged-claims",
        "restored-live-copies",
        "backup-retention",
        "incremental-backups",
    )
)
SINCE: Final = {
    **{name: default.since for name, default in DEFAULTS.items()},
    **{feature.check: feature.since for feature in FEATURES},
    "container-options": RECENT_SINCE,
    "envoy-sandbox": "0.3.0",
    "ipv6": "0.4.0",
    "probe-variables": "0.7.0",
    "nested-mounts": "0.7.0",
    "nested-files": "0.7.0",
    "held-claims": "0.7.0",
    "image-digests": compose.PINNED_SINCE,
    "volume-groups": "0.7.0",
    "exited-services": "0.7.0",
    "components": switches.SINCE,
    "autoscaler-metrics": "0.8.0",
    "stopped-targets": "0.8.0",
    "nodes-behind-nat": "0.8.0",
    "backup-retention": "0.8.0",
    "replicated-volumes": failover.SINCE,
    "replicated-classes": failover.SINCE,
    "sparse-copies": "0.9.0",
    "shrunk-volumes": "0.10.0",
    "salvaged-claims": "0.9.0",
    "restored-live-copies": "0.10.0",
    "incremental-backups": backups.INCREMENTAL_SINCE,
}


def lost_features(current: str, target: str) -> list[str]:
    """Return the names of the checks whose feature version `current` may have, and version `target` may lack."""
    newer, older = Build.parse(current), Build.parse(target)
    if newer <= older:
        return []
    return [name for name, since in SINCE.items() if older < Build.parse(since) <= Build(newer.version)]


async def examine(client: AsyncClient, names: list[str], ignored: Collection[str]) -> Report:
    """Run the named checks. An unreadable cluster is no error, because the rollback may be what repairs it."""
    report = Report()
    for index, name in enumerate(names):
        find, fix = CHECKS.get(name) or (partial(_reopened, DEFAULTS[name]), "it applies again after the next upgrade")
        objects = []
        try:
            async for item in find(client, await client.get(Namespace, trash.SETTINGS_NAMESPACE)):
                objects.append(item)  # what was found before a node's error still counts
        except ConnectionError as error:
            report.not_checked[str(error)] = [name]
        except ApiError as error:
            report.not_checked[f"cannot read the cluster: {error}"] = names[index:]
            break
        if objects:
            is_error = name in CHECKS and name not in WARNINGS and name not in ignored
            status = Status.ERROR if is_error else Status.WARNING
            report.findings.append(Finding(name, status, f"This needs version {SINCE[name]}", objects, fix))
    return report
