"""What a release consists of: the rendered objects of each service, and how to start them. Pure.

Configs, secrets and environments are immutable objects that the workloads only name. Claims belong to no release.
"""

from __future__ import annotations

import copy
import hashlib
import zlib
from collections.abc import Collection, Iterable, Mapping
from typing import Final

import msgspec

from steersman import selectors
from steersman.document import Document
from steersman.types.meta import LabelSelector
from steersman_cli.compose.conversion import _imagevolumes, _ingresses, cronjobs, networking, scheduling
from steersman_cli.compose.conversion._claims import PROJECT
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.loading._derived import PRE_START
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _pinning, _states
from steersman_cli.compose.releases._waiting import COMPLETED
from steersman_common.pods import compose, exits
from steersman_common.pods.composereleases import Image
from steersman_common.settings import STRICT_COMPOSE

RECORDED: Final = "compose.steersman.io/recorded"  # annotation of a workload that has come from a release's record
STEPS: Final = "compose.steersman.io/steps"  # annotation of a workload: the hash of its service's steps
STEP_OF: Final = "compose.steersman.io/step-of"  # annotation of a step's Job: the service that it precedes
MAX_BYTES: Final = 64 << 20  # of decompressed contents; a service takes a few KiB
_GZIP: Final = 31  # zlib's `wbits` for the gzip format
_WORKLOAD_KINDS: Final = (
    ("apps/v1", "Deployment"),
    ("apps/v1", "DaemonSet"),
    ("batch/v1", "Job"),
    ("batch/v1", cronjobs.KIND),
)
_POLICY_KIND: Final = ("networking.k8s.io/v1", "NetworkPolicy")
_PART_KINDS: Final = (("v1", "Service"), _POLICY_KIND, ("networking.k8s.io/v1", "Ingress"))


class Plan(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One service in a release.

    Attributes:
        parts: its Services, NetworkPolicies and Ingresses.
        dependencies: its `depends_on`, with its owners.
        owners: the services whose namespaces it joins.
        is_built: the project builds its image.
        is_migration: a release waits for it to complete. Other Jobs are entries of `jobs`.
        steps: the migrations that stand for its `x-pre_deploy` and `pre_start`, in order.
        is_pre_start: it is a step of another service's `pre_start`.
    """

    workload: Document
    parts: list[Document] = []
    dependencies: dict[str, Document] = {}
    owners: list[str] = []
    is_built: bool = False
    is_migration: bool = False
    failure_action: str | None = None
    monitor_s: float = 0
    steps: list[str] = []
    is_pre_start: bool = False

    @property
    def is_job(self) -> bool:
        return bool(self.workload["kind"] == "Job")

    @property
    def is_scheduled(self) -> bool:
        return bool(self.workload["kind"] == cronjobs.KIND)

    @property
    def rolls_back(self) -> bool:
        return self.failure_action == scheduling.ROLLBACK

    @property
    def template(self) -> Document:
        template: Document = self.workload["spec"]["template"]
        return template

    @property
    def image(self) -> Image:
        name, digest = compose.image_of(self.template)
        return Image(name, digest or None, stored=bool(digest) and self.is_in_registry, built=self.is_built)

    @property
    def is_in_registry(self) -> bool:
        """Whether the cluster's registry has the image, or a lab's stand-in for it. A stand-in is never pinned."""
        return compose.IMAGE_DIGEST in self.template["metadata"].get("annotations", {})

    def is_run_by(self, service: _states.Service) -> bool:
        """Whether a service's workload has this configuration and this image."""
        has_image = compose.image_of(service.workload["spec"]["template"])[0] == self.image.name
        has_hash = _states.config_hash(service.workload) == _states.config_hash(self.workload)
        return has_image and has_hash and service.workload["kind"] == self.workload["kind"]

    def with_template(self, template: Document) -> Plan:
        return self.with_spec(template=template)

    def with_spec(self, **fields: Document) -> Plan:
        return msgspec.structs.replace(self, workload=self.workload | {"spec": self.workload["spec"] | fields})


class Contents(msgspec.Struct, frozen=True, kw_only=True):
    """The objects of a release.

    Attributes:
        policies: those of the project's networks.
        dns_groups: the namespace's labels for the networks that other projects can join.
    """

    services: dict[str, Plan] = {}
    policies: list[Document] = []
    dns_groups: list[str] = []

    def is_same(self, other: Contents) -> bool:
        return _canonical(self) == _canonical(other)

    def files(self) -> set[_pinning.FileKey]:
        plans = self.services.values()
        logins = _ingresses.login_secrets(part for plan in plans for part in plan.parts)
        return logins | {key for plan in plans for key in _pinning.mounted_files(plan.template["spec"])}

    def with_others(self, source: Contents, names: Iterable[str]) -> Contents:
        """Add or replace some services by those of `source`, with the policies that only they need."""
        others = {name: source.services[name] for name in names}
        own = [plan for name, plan in self.services.items() if name not in others]
        present = set(map(_pinning.key_of, self.policies))
        policies = [
            policy
            for policy in source.policies
            if _pinning.key_of(policy) not in present
            and any(selects(policy, plan.template) for plan in others.values())
            and not any(selects(policy, plan.template) for plan in own)
        ]
        groups = {*self.dns_groups, *(source.dns_groups if others else ())}
        return Contents(
            services=self.services | others, policies=[*self.policies, *policies], dns_groups=sorted(groups)
        )


def of_conversion(conversion: Conversion, project: Project, names: Collection[str]) -> Contents:
    """Return some services of a converted project, with all its networks."""
    services = {}
    for name in names:
        *parts, workload = conversion.services[name]
        image_volumes = conversion.image_volumes.get(name)
        annotations = {} if image_volumes is None else {_imagevolumes.RECORD: _imagevolumes.record(image_volumes)}
        if steps := project.steps(name):
            hashes = [_states.config_hash(conversion.services[step][-1]) for step in steps]
            annotations[STEPS] = hashlib.sha256(msgspec.json.encode(hashes)).hexdigest()[:16]
        if step := project.step(name):
            annotations[STEP_OF] = step["service"]
        services[name] = plan_of(project, name, annotated(workload, annotations), parts)
    return Contents(
        services=services,
        policies=[document for document in conversion.shared if document["kind"] == "NetworkPolicy"],
        dns_groups=dns_groups(project),
    )


def dns_groups(project: Project) -> list[str]:
    networks = {key for service in project.all_services.values() for key in service.get("networks") or ()}
    return sorted(networking.dns_groups(project.document, networks).values())


def plan_of(project: Project, name: str, workload: Document, parts: list[Document]) -> Plan:
    """Combine a service's objects with what the Compose file says about starting it. It may be an orphan."""
    definition = project.all_services.get(name, {})
    # Serves 0.9.0: for a user who may not read kube-system, its `steer` would drop the confinement without STRICT_COMPOSE.
    annotations = dict.fromkeys((RECORDED, exits.KEEP_EXITED, STRICT_COMPOSE), "true")
    return Plan(
        workload=annotated(workload, annotations),
        parts=parts,
        dependencies=project.dependencies(name),
        owners=sorted(set(project.owners(name).values())),
        is_built=compose.image_of(workload["spec"]["template"])[0] in _pinning.built_images(project),
        is_migration=name in migrations(project),
        failure_action=scheduling.failure_action(definition),
        monitor_s=scheduling.monitor_s(definition),
        steps=project.steps(name),
        is_pre_start=(project.step(name) or {}).get("key") == PRE_START,
    )


def migrations(project: Project) -> set[str]:
    """Return the services that are meant to complete."""
    names = set()
    for name, service in project.all_services.items():
        if ((service.get("deploy") or {}).get("mode") or "").endswith("-job"):
            names.add(name)
        for other, dependency in (service.get("depends_on") or {}).items():
            if dependency.get("condition") == COMPLETED:
                names.add(other)
    return names


def annotated(document: Document, annotations: Mapping[str, str]) -> Document:
    metadata = document["metadata"]
    return document | {"metadata": metadata | {"annotations": {**metadata.get("annotations", {}), **annotations}}}


def selects(policy: Document, template: Document) -> bool:
    selector = msgspec.convert(policy["spec"]["podSelector"], LabelSelector)
    return selectors.from_label_selector(selector).matches(template["metadata"]["labels"])


def encode(contents: Contents) -> bytes:
    return zlib.compress(msgspec.json.encode(contents), wbits=_GZIP)


def decode(data: bytes, project: str, namespace: str) -> Contents:
    """Read stored contents. Raises ValueError.

    A record's writer may have fewer permissions than the user who applies it. So it may hold only the kinds that
    Compose creates, and they all belong to this project and this namespace, also in the copy of a namespace.
    """
    try:
        contents = msgspec.json.decode(zlib.decompressobj(_GZIP).decompress(data, MAX_BYTES), type=Contents)
    except (zlib.error, msgspec.DecodeError) as error:
        raise ValueError(str(error)) from None
    plans = contents.services.values()
    for documents, kinds in (
        ([plan.workload for plan in plans], _WORKLOAD_KINDS),
        ([part for plan in plans for part in plan.parts], _PART_KINDS),
        (contents.policies, (_POLICY_KIND,)),
    ):
        for document in documents:
            metadata = document.get("metadata") or {}
            if (document.get("apiVersion"), document.get("kind")) not in kinds or "spec" not in document:
                raise ValueError(f"it has an unexpected {document.get('kind')}")
            if (metadata.get("labels") or {}).get(PROJECT) != project or "name" not in metadata:
                raise ValueError(f"it has a {document['kind']} of another project")
            metadata["namespace"] = namespace
    return contents


def pinned(plan: Plan, digest: str) -> Plan:
    """Name a pulled image by its digest. The hash stays, because the release has run this very image."""
    template = copy.deepcopy(plan.template)
    template["spec"]["containers"][0]["image"] = f"{plan.image.name}@{digest}"
    return plan.with_template(template)


def _canonical(contents: Contents) -> bytes:
    policies = sorted(contents.policies, key=_pinning.key_of)
    return msgspec.json.encode(msgspec.structs.replace(contents, policies=policies), order="deterministic")
