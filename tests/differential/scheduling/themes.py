"""Generates a situation from a seed. Each theme adds one group of features, and favours odd values."""

from __future__ import annotations

from copy import deepcopy

from tests.differential.engine.documents import Json
from tests.differential.scheduling.objects import DRIVER, HOSTNAME, OWNER_UID, PRIORITIES, ZONE, manifest, name_of
from tests.differential.scheduling.situations import APPS, Situation

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"
WEIGHTS = (1, 50, 100)
EFFECTS = ("NoSchedule", "PreferNoSchedule", "NoExecute")
GPU = "example.test/gpu"
QUEUE_SHARE = 0.3  # of the situations have several pending pods
QUEUE_CHANGES_MAX = 3  # each change for several waiting pods must outlast kube-scheduler's back-off


def resources(situation: Situation) -> None:
    for node in situation.nodes:
        node["status"]["allocatable"] |= situation.maybe(0.2, pods="2") | situation.maybe(0.5, **{GPU: "1"})
        node["status"] |= situation.maybe(0.15, images=[{"names": ["app:1"], "sizeBytes": 2 << 30}])
    for pod in (situation.new, situation.placed[0]):
        init_containers = [
            situation.container(f"i{number}", ("500m", "1", "2")) | situation.maybe(0.5, restartPolicy="Always")
            for number in range(situation.randint(0, 3))
        ]
        for_whole_pod = [{"resources": {"requests": {"cpu": "1800m"}}}, {"runtimeClassName": "heavy"}]
        pod["spec"] |= situation.choice([{"initContainers": init_containers}] * 3 + for_whole_pod)
        limits = situation.choice([{GPU: "1"}, {"ephemeral-storage": "6Gi"}])
        pod["spec"]["containers"][0]["resources"] |= situation.maybe(0.4, limits=limits)


def _node_term(situation: Situation) -> Json:
    expressions = situation.one_or_two(
        [
            {"key": ZONE, "operator": "In", "values": ["x", "y"]},
            {"key": ZONE, "operator": "NotIn", "values": ["x"]},
            {"key": "disk", "operator": "Exists"},
            {"key": "disk", "operator": "DoesNotExist"},
            {"key": "rank", "operator": "Gt", "values": ["4"]},
            {"key": "rank", "operator": "Lt", "values": ["9"]},
        ]
    )
    field = {
        "key": "metadata.name",
        "operator": situation.choice(["In", "NotIn"]),
        "values": [situation.choice(situation.node_names)],
    }
    return situation.maybe(0.85, matchExpressions=expressions) | situation.maybe(0.2, matchFields=[field])


def node_affinity(situation: Situation) -> None:
    required = {REQUIRED: {"nodeSelectorTerms": [_node_term(situation) for _ in range(situation.randint(1, 2))]}}
    preferred = {
        PREFERRED: [{"weight": situation.choice(WEIGHTS), "preference": _node_term(situation)} for _ in range(2)]
    }
    situation.new["spec"]["affinity"] = {"nodeAffinity": situation.choice([required, preferred, required | preferred])}
    situation.new["spec"] |= situation.maybe(0.2, nodeSelector={"disk": "ssd"})


def taints(situation: Situation) -> None:
    for node in situation.nodes:
        node_taints = [
            {"key": key, "effect": situation.choice(EFFECTS), **situation.maybe(0.6, value="v")}
            for key in situation.one_or_two(["k", "l"])
        ]
        node["spec"] |= situation.maybe(0.75, taints=node_taints) | situation.maybe(0.15, unschedulable=True)
    forms = [{"key": "k"}, {"key": "k", "value": "v"}, {"key": "l", "operator": "Exists"}, {"operator": "Exists"}]
    situation.new["spec"]["tolerations"] = [
        form | situation.maybe(0.6, effect=situation.choice(EFFECTS)) for form in situation.one_or_two(forms)
    ]


def ports(situation: Situation) -> None:
    one_per_node = {pod["spec"]["nodeName"]: pod for pod in situation.placed}
    holders = [("containers", {})] * 4 + [("initContainers", {}), ("initContainers", {"restartPolicy": "Always"})]
    for pod in (situation.new, *one_per_node.values()):
        port = {"containerPort": 80, "hostPort": 80, **situation.maybe(0.2, protocol="UDP")}
        port |= situation.maybe(0.4, hostIP=situation.choice(["0.0.0.0", "127.0.0.1", "127.0.0.2", "::"]))
        containers, fields = situation.choice(holders)
        pod["spec"].setdefault(containers, []).append({"name": "port", "image": "port:1", "ports": [port], **fields})


def _pod_selector(situation: Situation) -> Json:
    by_app = {"labelSelector": {"matchLabels": {"app": situation.choice(APPS)}}}
    expression = {"key": "version", "operator": situation.choice(["In", "NotIn"]), "values": ["1"]}
    by_version = {"labelSelector": {"matchExpressions": [expression]}}
    by_keys = by_app | {"matchLabelKeys": ["version"]}
    return situation.choice([by_app] * 6 + [by_version, by_keys, by_keys, {"labelSelector": {}}, {}])


def _pod_term(situation: Situation) -> Json:
    scopes = [
        {"namespaces": ["other"]},
        {"namespaceSelector": {}},
        {"namespaceSelector": {"matchLabels": {"team": "t"}}, "namespaces": ["default"]},
    ]
    term = {"topologyKey": situation.choice([HOSTNAME, ZONE])}
    return term | _pod_selector(situation) | situation.choice([{}] * 6 + scopes)


def pod_affinity(situation: Situation) -> None:
    combinations = [["podAffinity"], ["podAntiAffinity"]] * 2 + [["podAffinity", "podAntiAffinity"]]
    for pod in (situation.new, *situation.sample(situation.placed, situation.randint(0, 2))):
        for kind in situation.choice(combinations):
            terms = [_pod_term(situation) for _ in range(situation.choice([1, 1, 2]))]
            weighted = [{"weight": situation.choice(WEIGHTS), "podAffinityTerm": term} for term in terms]
            rules = situation.choice([{REQUIRED: terms}, {REQUIRED: terms}, {PREFERRED: weighted}])
            pod["spec"].setdefault("affinity", {})[kind] = rules


def spread(situation: Situation) -> None:
    constraints = []
    for key in situation.one_or_two([HOSTNAME, ZONE]):
        constraint = {"topologyKey": key, "maxSkew": situation.choice([1, 1, 2]), **_pod_selector(situation)}
        required = {"whenUnsatisfiable": "DoNotSchedule", **situation.maybe(0.3, minDomains=3)}
        constraint |= situation.choice([required, {"whenUnsatisfiable": "ScheduleAnyway"}])
        constraint |= situation.maybe(0.3, nodeAffinityPolicy="Ignore")
        constraint |= situation.maybe(0.3, nodeTaintsPolicy="Honor")
        constraints.append(constraint)
    situation.new["spec"]["topologySpreadConstraints"] = constraints


def siblings(situation: Situation) -> None:
    """Add a Service or an owner for default spreading. The ReplicaSet is terminating, so it leaves its pods alone."""
    labels = {"app": situation.new["metadata"]["labels"]["app"]}
    if situation.choice(["Service", "ReplicaSet", "ReplicaSet"]) == "Service":
        situation.others.append(manifest("Service", situation.id, spec={"selector": labels, "clusterIP": "None"}))
        return
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "app:1"}]}}
    spec = {"replicas": 0, "selector": {"matchLabels": labels}, "template": template}
    metadata = {"finalizers": ["example.test/keep"]}
    situation.others.append(manifest("ReplicaSet", situation.id, metadata, spec=spec, terminating=True))
    owner = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": situation.id, "uid": OWNER_UID, "controller": True}
    for pod in (situation.new, *situation.placed):
        if pod["metadata"]["labels"]["app"] == labels["app"] and pod["metadata"]["namespace"] == "default":
            pod["metadata"]["ownerReferences"] = [owner]


def _volume(situation: Situation, name: str, mode: str) -> Json:
    places = [(HOSTNAME, situation.choice(situation.node_names)), (ZONE, situation.choice("xyz"))]
    key, value = situation.choice(places)
    term = {"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]}
    spec = {
        "capacity": {"storage": situation.choice(["2Gi", "5Gi"])},
        "accessModes": [mode],
        "storageClassName": situation.id,
        "csi": {"driver": DRIVER, "volumeHandle": name},
    }
    spec |= situation.maybe(0.75, nodeAffinity={"required": {"nodeSelectorTerms": [term]}})
    metadata = {} if "nodeAffinity" in spec else situation.maybe(0.5, labels={ZONE: "x"})
    return manifest("PersistentVolume", name, metadata, spec=spec)


def _add_claim(situation: Situation, name: str) -> None:
    """Give the new pod a bound claim, which a placed pod may use too, or an unbound one with up to three volumes."""
    is_bound = situation.random() < 0.5
    mode = situation.choice(["ReadWriteOnce", "ReadWriteOnce", "ReadWriteMany", "ReadWriteOncePod"])
    for number in range(1 if is_bound else situation.randint(0, 3)):
        situation.others.append(_volume(situation, f"{name}-v{number}", mode))
    size = "1Gi" if is_bound else situation.choice(["1Gi", "3Gi"])
    spec = {"accessModes": [mode], "storageClassName": situation.id, "resources": {"requests": {"storage": size}}}
    spec |= situation.maybe(is_bound, volumeName=f"{name}-v0")
    situation.others.append(manifest("PersistentVolumeClaim", name, spec=spec))
    users = [situation.new]
    if is_bound and situation.placed[0]["metadata"]["namespace"] == "default" and situation.random() < 0.4:
        users.append(situation.placed[0])
    for pod in users:
        pod["spec"].setdefault("volumes", []).append({"name": name, "persistentVolumeClaim": {"claimName": name}})


def volumes(situation: Situation) -> None:
    fields = {
        "provisioner": situation.choice(["kubernetes.io/no-provisioner"] * 2 + [DRIVER]),
        "volumeBindingMode": "WaitForFirstConsumer",
    }
    fields |= situation.maybe(0.4, allowedTopologies=[{"matchLabelExpressions": [{"key": ZONE, "values": ["x"]}]}])
    situation.others.append(manifest("StorageClass", situation.id, **fields))
    for name in situation.node_names:
        driver = {"name": DRIVER, "nodeID": name, **situation.maybe(0.3, allocatable={"count": 1})}
        situation.others.append(manifest("CSINode", name, spec={"drivers": [driver]}))
    for number in range(situation.randint(1, 2)):
        _add_claim(situation, f"{situation.id}-c{number}")


def _request_cpu(pod: Json, amount: str) -> None:
    pod["spec"]["containers"][0]["resources"]["requests"]["cpu"] = amount


def preemption(situation: Situation) -> None:
    for node in situation.nodes:
        node["status"]["allocatable"]["cpu"] = "2"
    for number in range(len(situation.placed), 2 * len(situation.nodes) + 1):
        situation.placed.append(situation.placed_pod(number))
    for number, pod in enumerate(situation.placed):
        pod["spec"]["nodeName"] = situation.node_names[number % len(situation.nodes)]
        pod["spec"] |= situation.maybe(0.6, priorityClassName=situation.choice(list(PRIORITIES)))
        _request_cpu(pod, situation.choice(["500m", "650m"]))
    situation.new["spec"]["priorityClassName"] = situation.choice(["middle", "high", "high", "high", "high", "polite"])
    _request_cpu(situation.new, situation.choice(["1100m", "1500m", "1800m"]))
    for app in situation.sample(APPS, situation.randint(0, 2)):
        selector = situation.choice([{"matchLabels": {"app": app}}] * 5 + [{}])
        spec = {"selector": selector, "minAvailable": situation.randint(1, 4)}
        situation.others.append(manifest("PodDisruptionBudget", f"{situation.id}-{app}", spec=spec))


def _replica(situation: Situation, name: str) -> Json:
    """Return a copy of the new pod. It shares the bound claims, and gets its own copies of the unbound ones."""
    pod = deepcopy(situation.new)
    pod["metadata"]["name"] = name
    for volume in pod["spec"].get("volumes", ()):
        claim = next(other for other in situation.others if name_of(other) == volume["name"])
        if "volumeName" not in claim["spec"]:
            claim_name = f"{name}-{volume['name']}"
            volume["persistentVolumeClaim"]["claimName"] = claim_name
            situation.others.append(manifest("PersistentVolumeClaim", claim_name, spec=claim["spec"]))
    return pod


def queue(situation: Situation) -> None:
    """Add pending pods: replicas of the new pod, and pods that compete with it or that its rules select."""
    for number in range(situation.randint(1, 3)):
        name = f"{situation.id}-new{number}"
        pod = _replica(situation, name) if situation.random() < 0.6 else situation.pod(name)
        pod["spec"] |= situation.maybe(0.5, priorityClassName=situation.choice([*PRIORITIES, "polite"]))
        if "resources" not in pod["spec"] and situation.random() < 0.4:
            _request_cpu(pod, situation.choice(["1100m", "1500m"]))
        situation.pending.append(pod)
    del situation.changes[QUEUE_CHANGES_MAX:]


def _shuffle_start_times(situation: Situation) -> None:
    """Make the order in which the placed pods started differ from the order of their names and their creation."""
    times = [pod["status"]["startTime"] for pod in situation.placed]
    situation.shuffle(times)
    for pod, time in zip(situation.placed, times, strict=True):
        pod["status"]["startTime"] = time


THEMES = {
    theme.__name__: theme
    for theme in (resources, node_affinity, taints, ports, pod_affinity, spread, siblings, volumes, preemption)
}


def generate(seed: int) -> Situation:
    """Return a seed's situation, which is always the same."""
    situation = Situation(seed, [*THEMES, "preemption"])  # preemption has the most rules, and gets a double share
    for theme in situation.themes:
        THEMES[theme](situation)
    situation.choose_changes()
    _shuffle_start_times(situation)
    if situation.random() < QUEUE_SHARE:
        situation.themes.append("queue")
        queue(situation)
    return situation
