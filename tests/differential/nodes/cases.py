"""Generates a pod from a seed, by combining the alternatives in rows/.

Even seeds give viewers, which print what they see and exit. Odd seeds give actors, which live, fail, are changed and
are deleted. Each table has its own source of randomness, so a new row changes only the cases that use its table.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from random import Random

import yaml

from bench.peers.host import ADDRESS, NAME
from bench.peers.images import REGISTRY
from tests.differential.engine.documents import Json
from tests.differential.nodes import images

DIRECTORY = "/var/lib/cases"  # on the node, with a directory for each seed
FIRST_HOST_PORT = 10_500
HOST_PORTS = 19_000  # they end below the node ports
COMMON_IMAGES = ("plain", "entry", "names", "named", "pair", "number", "volume")  # these are twice as likely
ANNOTATIONS = {"note": 'a "b"\n\tü'}
FINALIZER = "example.test/keep"  # keeps the last status of a deleted pod
PROBE_DEFAULTS = {"periodSeconds": 3, "timeoutSeconds": 4}


@dataclass(frozen=True)
class Case:
    """A pod, and what the user does with it.

    Attributes:
        objects: the PersistentVolumes and claims to create first.
        change: a row of `changes` to apply when the pod has settled, or None.
        deletion: the options with which the pod is deleted.
    """

    seed: int
    pod: Json
    objects: list[Json]
    change: Json
    deletion: Json

    @property
    def is_actor(self) -> bool:
        return self.seed % 2 == 1

    @property
    def directory(self) -> str:
        return f"{DIRECTORY}/{self.seed}"

    @property
    def text(self) -> str:
        return json.dumps([self.pod, self.objects, self.change, self.deletion], sort_keys=True)


@cache
def rows(name: str) -> Json:
    return yaml.safe_load((Path(__file__).with_name("rows") / f"{name}.yaml").read_text())


def fixtures() -> dict[str, list[Json]]:
    return _filled(rows("fixtures"), seed=0)


def generate(seed: int) -> Case:
    spec = _actor(seed) if seed % 2 else _viewer(seed)
    spec["containers"] = [spec.pop("main"), *spec.get("containers", [])]
    metadata = {"name": f"p{seed}", "annotations": ANNOTATIONS, "finalizers": [FINALIZER]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
    objects = [item for volume in spec.get("volumes", ()) for item in _storage(volume)]
    random = Random(f"{seed} user")
    change = random.choice(rows("actors")["changes"]) if seed % 2 and random.random() < 0.4 else None
    deletion = random.choice(rows("actors")["deletions"])
    return Case(seed, _filled(pod, seed), _filled(objects, seed), _filled(change, seed), deletion)


def _filled(document: Json, seed: int) -> Json:
    """Return a copy in which the rows' placeholders have their values."""
    values = {
        '"$PORT"': FIRST_HOST_PORT + seed % HOST_PORTS,
        "$SEED": seed,
        "$HOST": f"{DIRECTORY}/{seed}",
        "$NODE": ADDRESS,
        "$REGISTRY": REGISTRY,
        "$PRIVATE": images.PRIVATE_REGISTRY,
    }
    text = json.dumps(document)
    for placeholder, value in values.items():
        text = text.replace(placeholder, str(value))
    return json.loads(text)


def _merged(base: Json, more: Json) -> Json:
    if isinstance(base, dict):
        return base | {key: _merged(base.get(key), value) for key, value in more.items()}
    return base + more if isinstance(base, list) else more


def _mixed(seed: int, spec: Json, tables: Json) -> Json:
    for name, table in tables.items():
        random = Random(f"{seed} {name}")
        if random.random() < table["chance"]:
            spec = _merged(spec, random.choice(table["rows"]))
    return spec


def _viewer(seed: int) -> Json:
    tag = Random(f"{seed} image").choice([*COMMON_IMAGES, *images.CONFIGS])
    env = [
        {"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
        {"name": "TENANT", "valueFrom": {"fieldRef": {"fieldPath": "metadata.labels['unset']"}}},
    ]
    spec = {"restartPolicy": "Never", "main": {"name": "main", "image": images.reference(tag), "env": env}}
    return _merged(_volumes(seed), _mixed(seed, spec, rows("viewers")))


def _volumes(seed: int) -> Json:
    """Return volumes and their mounts. A mount can lie in the previous one, and is then listed before it."""
    random = Random(f"{seed} volumes")
    sources = rows("volumes")["sources"]
    volumes, mounts = [], []
    parent = "/v"
    for name in random.sample(sorted(sources), random.randint(0, 3)):
        paths = [f"/v/{name}", f"{parent}/{name}", f"/v/{name}/", f"v/{name}", f"/data/{name}"]
        [parent] = random.choices(paths, weights=[5, 3, 1, 1, 1])
        options = random.choice(rows("volumes")["mounts"]) if random.random() < 0.5 else {}
        if name == "image":  # containerd 2.1 ignores the subPath of an image volume
            options = {key: value for key, value in options.items() if not key.startswith("subPath")}
        volumes.append({"name": name, **sources[name]})
        mounts.insert(0, {"name": name, "mountPath": parent, **options})
    return {"volumes": volumes, "main": {"volumeMounts": mounts}}


def _storage(volume: Json) -> list[Json]:
    """Return the PersistentVolume and the claim that a volume needs. A class of their own makes them bind."""
    source = rows("volumes")["persistent"].get(volume["name"])
    if source is None:
        return []
    name = f"{volume['name']}-$SEED"
    common = {"storageClassName": name, "accessModes": ["ReadWriteOnce"]}
    on_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [NAME]}]}
    spec = (
        common
        | source
        | {"capacity": {"storage": "1Gi"}, "nodeAffinity": {"required": {"nodeSelectorTerms": [on_node]}}}
    )
    objects = [{"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec}]
    if "persistentVolumeClaim" in volume:
        spec = common | {"resources": {"requests": {"storage": "1Gi"}}}
        objects.append({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec})
    return objects


def _actor(seed: int) -> Json:
    random = Random(f"{seed} actor")
    actors = rows("actors")
    policy = random.choice(["Always", "OnFailure", "Never"])
    endings = random.sample(actors["endings"], random.choice([0, 0, 0, 0, 1, 1, 2]))
    runs = [f"listen; sleep 8 & wait $!; {ending}" for ending in endings]
    main = {
        "name": "main",
        "args": [random.choice(actors["on_signal"]), *runs, *["listen"] * 5],
        "ports": [{"name": "web", "containerPort": 8080}],
        "resources": {"limits": {"memory": "64Mi"}, "requests": {"cpu": "50m"}},
    }
    if not runs:
        # A container that is restarted after failed probes would never settle.
        kind = random.choice(["readiness", "liveness", "startup"]) if policy == "Never" else "readiness"
        probe = random.choice(actors["probes"])
        main[f"{kind}Probe"] = probe | {"initialDelaySeconds": 3, "failureThreshold": 2}
        if "$PORT" in json.dumps(probe):
            main["ports"][0] |= {"hostPort": "$PORT", "hostIP": "$NODE", "protocol": "TCP"}
    spec = {
        "restartPolicy": policy,
        "terminationGracePeriodSeconds": 10,
        "volumes": [{"name": "journal", "hostPath": {"path": "$HOST/journal"}}],
        "main": main,
    }
    spec = _mixed(seed, spec, actors["tables"])
    spec["main"] = _as_actor(spec["main"])
    for key in spec.keys() & {"initContainers", "containers"}:
        spec[key] = [_as_actor(container) for container in spec[key]]
    return spec


def _as_actor(container: Json) -> Json:
    defaults = {
        "image": images.reference("plain"),
        "command": ["actor"],
        "args": ["exit 0"],
        "env": [{"name": "WHO", "value": container["name"]}],
        "volumeMounts": [{"name": "journal", "mountPath": "/journal"}],
    }
    probes = {key: PROBE_DEFAULTS | probe for key, probe in container.items() if key.endswith("Probe")}
    return defaults | container | probes
