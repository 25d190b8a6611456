"""The fields of a pod that the API stores but that Steersman does not implement, and what each means for the pod. Pure.

The API warns about them when they are written. Controllers create most pods, and nobody reads those warnings, so a node
also holds back a pod that needs one of them.

In the paths, `[]` stands for every item of a list. Remove an entry in the commit that implements its field.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any, Final

from steersman import quantity
from steersman.document import Document
from steersman_common.pods.intree import DRIVERS

UNSUPPORTED: Final = "UnsupportedFeature"  # the reason in a waiting pod's status and event


class Effect(Enum):
    """What a field does to the start of its pod."""

    NONE = auto()  # the pod runs as it would on a Linux node of Kubernetes
    WAITS = auto()


def is_set(value: Any) -> bool:
    return value not in (None, "", [], {})


@dataclass(frozen=True, slots=True)
class Feature:
    """An unimplemented field of a pod spec.

    Attributes:
        is_requested: whether a value of the field asks for the feature.
        detail: names those values in messages, if other values work.
        references: fields that are invalid without this one.
    """

    path: str
    effect: Effect = Effect.WAITS
    is_requested: Callable[[Any], bool] = is_set
    detail: str = ""
    references: str = ""

    @property
    def name(self) -> str:
        """The path as Kubernetes' messages write it."""
        return self.path.replace("[]", "[*]") + (f" ({self.detail})" if self.detail else "")

    @property
    def steps(self) -> list[str]:
        return self.path.replace("[]", ".[]").split(".")

    @property
    def replacement(self) -> str:
        """What to use instead, or ""."""
        driver = DRIVERS.get(self.steps[-1])
        return f"a PersistentVolumeClaim with the CSI driver {driver}" if driver else ""


def _has_huge_pages(limits: Any) -> bool:
    return isinstance(limits, dict) and any(
        name.startswith("hugepages-") and quantity.parse(amount) > 0 for name, amount in limits.items()
    )


def _container_features(container: str) -> Iterator[Feature]:
    yield Feature(f"{container}.securityContext.windowsOptions", Effect.NONE)
    yield Feature(f"{container}.volumeMounts[].bindMountOptions")
    yield Feature(f"{container}.resources.limits", is_requested=_has_huge_pages, detail="huge pages")
    probes = ("livenessProbe", "readinessProbe", "startupProbe")
    for probe in probes:
        yield Feature(f"{container}.{probe}.grpc.mode", is_requested=lambda mode: mode == "TLS", detail="TLS")
    for handler in (*probes, "lifecycle.postStart", "lifecycle.preStop"):
        path = f"{container}.{handler}.httpGet.protocol"
        yield Feature(path, is_requested=lambda protocol: protocol == "HTTP2", detail="HTTP2")


def _file_owner_features() -> Iterator[Feature]:
    yield Feature("volumes[].projected.defaultUser")
    yield Feature("volumes[].projected.sources[].serviceAccountToken.user")
    for source in ("configMap", "downwardAPI", "secret"):
        yield Feature(f"volumes[].{source}.defaultUser")
        yield Feature(f"volumes[].{source}.items[].user")
        yield Feature(f"volumes[].projected.sources[].{source}.items[].user")


VOLUME_SOURCES: Final = (  # of pods and of PersistentVolumes
    *sorted(DRIVERS),
    "fc",
    "flexVolume",
    "flocker",
    "glusterfs",
    "iscsi",
    "photonPersistentDisk",
    "quobyte",
    "scaleIO",
    "storageos",
)
FEATURES: Final = (
    Feature("resourceClaims", references="the containers' resources.claims"),
    Feature("schedulingGroup"),
    Feature("evictionResponders", Effect.NONE),
    Feature("securityContext.windowsOptions", Effect.NONE),
    *(Feature(f"volumes[].{source}") for source in (*VOLUME_SOURCES, "gitRepo")),
    Feature("volumes[].projected.sources[].clusterTrustBundle"),
    Feature("volumes[].projected.sources[].podCertificate"),
    Feature("volumes[].emptyDir.mode"),
    Feature("volumes[].emptyDir.medium", is_requested=lambda medium: "HugePages" in str(medium), detail="huge pages"),
    *_file_owner_features(),
    *_container_features("containers[]"),
    *_container_features("initContainers[]"),
)


class FeatureFinder:
    """Finds the features that a document requests. It is a trie of their paths, so it visits only fields that are set."""

    def __init__(self, features: Sequence[Feature]) -> None:
        self._features = features
        self._root = _PathNode()
        for feature in features:
            node = self._root
            for step in feature.steps:
                node = node.children.setdefault(step, _PathNode())
            node.features.append(feature)

    def find(self, document: Document) -> list[Feature]:
        """Return the requested features, in the order in which they were given."""
        requested: set[Feature] = set()
        self._root.collect(document, requested)
        return sorted(requested, key=self._features.index)


class _PathNode:
    def __init__(self) -> None:
        self.features: list[Feature] = []  # those whose path ends here
        self.children: dict[str, _PathNode] = {}

    def collect(self, value: Any, requested: set[Feature]) -> None:
        for feature in self.features:
            if feature.is_requested(value):
                requested.add(feature)
        if isinstance(value, dict):
            for name in self.children.keys() & value.keys():
                self.children[name].collect(value[name], requested)
        elif isinstance(value, list) and "[]" in self.children:
            for item in value:
                self.children["[]"].collect(item, requested)


_NEEDED: Final = FeatureFinder([feature for feature in FEATURES if feature.effect is not Effect.NONE])


def missing(spec: Document) -> list[Feature]:
    """Return the features that a pod needs and would not get. Like the kubelet, ignore volumes that nothing mounts."""
    if not _NEEDED.find(spec):
        return []
    mounted = {
        mount.get("name")
        for container in (*spec.get("initContainers", ()), *spec.get("containers", ()))
        for mount in (*container.get("volumeMounts", ()), *container.get("volumeDevices", ()))
    }
    return _NEEDED.find(spec | {"volumes": [volume for volume in spec.get("volumes", ()) if volume["name"] in mounted]})


def why_waiting(features: Sequence[Feature]) -> str:
    """Return the status message of a pod that misses these features."""
    return ": ".join(_problem_and_fix(features))


def explain(spec: Document, message: str) -> tuple[str, str]:
    """Return the problem and the fix of which a pod's status message consists. For another version's, the fix is ""."""
    features = missing(spec)
    return _problem_and_fix(features) if why_waiting(features) == message else (message, "")


def _problem_and_fix(features: Sequence[Feature]) -> tuple[str, str]:
    fix = f"remove {'it' if len(features) == 1 else 'them'} from the pod or its template"
    if references := [feature.references for feature in features if feature.references]:
        fix += f", together with {' and '.join(references)}"
    if replacements := [feature.replacement for feature in features if feature.replacement]:
        fix += f", and use {' and '.join(replacements)}"
    names = " and ".join(f"spec.{feature.name}" for feature in features)
    return f"the pod needs {names}, which Steersman does not implement", fix
