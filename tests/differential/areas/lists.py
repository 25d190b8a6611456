"""Nine writes, and then lists, pages, watches and deletions of a collection."""

from __future__ import annotations

from dataclasses import dataclass
from random import Random

from tests.differential.engine.documents import Json
from tests.differential.engine.steps import Sequence, Step
from tests.differential.inputs.choices import some

OBJECTS = 5
WATCH_CACHE_S = 0.3  # Kubernetes answers resourceVersion=0 from its cache
LABEL_SELECTORS = ["a=1", "a!=1", "a", "!a", "a in (1,2)", "a notin (1),b", "a==2,b!=x"]
ODD_LABEL_SELECTORS = [
    "a>1",
    "a<2",
    "a=",
    "a in ()",
    "a in (1,)",
    " a = 1 ",
    "a=1,a=2",
    "a=1,",
    "a in 1",
    "A_/b=1",
    "a=b=c",
    "!a=1",
    "a>x",
    "in in (in)",
]
FIELD_SELECTORS = ["metadata.name=$ID-1", "metadata.name!=$ID-1", "metadata.namespace=$NS"]
ODD_FIELD_SELECTORS = [
    "metadata.name",
    "metadata.name==$ID-2,",
    "metadata.name=a\\,b",
    "metadata.name in (a)",
    "metadata.uid=",
    " metadata.name=$ID-1",
]
BODIES: dict[str, Json] = {
    "configmaps": {},
    "secrets": {},
    "pods": {"spec": {"schedulerName": "nobody", "containers": [{"name": "c", "image": "a"}]}},
    "services": {"spec": {"clusterIP": "None"}},
    "events": {
        "involvedObject": {"kind": "Pod", "name": "a", "namespace": "$NS"},
        "reason": "R",
        "source": {"component": "c"},
    },
}
FIELD_SELECTORS_BY_RESOURCE = {
    "configmaps": ["data.a=b"],
    "secrets": ["type=Opaque", "type!=Opaque"],
    "pods": [
        "status.phase=Pending",
        "spec.nodeName=",
        "spec.nodeName!=",
        "spec.hostNetwork=false",
        "spec.restartPolicy=Always",
        "status.podIP=",
        "spec.serviceAccountName=default",
        "spec.schedulerName=nobody",
        "status.nominatedNodeName=",
        "spec.host=",
        "status.podIPs=",
    ],
    "services": ["spec.clusterIP=None", "spec.type=ClusterIP", "spec.type!=NodePort"],
    "events": [
        "involvedObject.name=a",
        "reason=R",
        "source=c",
        "type=",
        "involvedObject.uid=",
        "reportingComponent=",
        "involvedObject.fieldPath=",
    ],
}


def sequence(rng: Random, odd: bool) -> Sequence:
    collection = _Collection(rng, odd, rng.choice(sorted(BODIES)))
    for number in range(OBJECTS):
        yield collection.create(number)
    revisions = OBJECTS
    for _ in range(4):
        step = collection.change()
        response = yield step
        revisions += response.ok and step.verb != "delete"
    for _ in range(5):
        revision, roll = f"$RV{rng.randint(1, revisions)}", rng.random()
        yield Step("wait", body=WATCH_CACHE_S)
        if roll < 0.3:
            yield from collection.paginate(revision)
        elif roll < 0.6:
            yield collection.list_at(revision)
        elif roll < 0.93:
            yield collection.watch_from(revision)
        else:
            yield from collection.delete_selected()


@dataclass(frozen=True)
class _Collection:
    rng: Random
    odd: bool
    resource: str

    @property
    def path(self) -> str:
        return f"/api/v1/namespaces/$NS/{self.resource}"

    def _choose(self, ordinary: list[Json], odd: list[Json]) -> Json:
        return self.rng.choice(ordinary + odd if self.odd else ordinary)

    def _selectors(self) -> dict[str, str]:
        query = {"labelSelector": "case=$ID"}
        if self.rng.random() < 0.5:
            query["labelSelector"] += "," + self._choose(LABEL_SELECTORS, ODD_LABEL_SELECTORS)
        if self.rng.random() < 0.4:
            supported = FIELD_SELECTORS + FIELD_SELECTORS_BY_RESOURCE[self.resource]
            query["fieldSelector"] = self._choose(supported, ODD_FIELD_SELECTORS)
        return query

    def create(self, number: int) -> Step:
        labels = some(self.rng, 0.6, a="12x", b="12x") | {"case": "$ID"}
        metadata = {"name": f"$ID-{number}", "labels": labels} | some(self.rng, 0.2, finalizers=[["example.test/a"]])
        return Step("create", self.path, BODIES[self.resource] | {"metadata": metadata})

    def change(self) -> Step:
        path = f"{self.path}/$ID-{self.rng.randrange(OBJECTS)}"
        if self.rng.random() < 0.25:
            return Step("delete", path)
        patches = ({"labels": {"a": self.rng.choice(("1", "2", None))}}, {}, {"finalizers": None})
        return Step("merge", path, {"metadata": self.rng.choice(patches)})

    def paginate(self, revision: str) -> Sequence:
        """Read up to five pages, with a write before each further page."""
        query = self._selectors() | {"limit": self._choose(["1", "2", "3"], ["0", "-1", "x"])}
        response = yield Step("list", self.path, query=query)
        for _ in range(4):
            if not response.ok or not response.body["metadata"].get("continue"):
                return
            yield self.create(self.rng.randrange(OBJECTS)) if self.rng.random() < 0.3 else self.change()
            version = self._choose([{}, {}], [{"resourceVersion": "0"}, {"resourceVersion": revision}])
            response = yield Step("list", self.path, query=query | {"continue": "$CONTINUE"} | version)

    def list_at(self, revision: str) -> Step:
        ordinary = [{}, {"resourceVersion": revision}, {"resourceVersion": revision, "limit": "9"}]
        odd = [
            {"resourceVersion": "x"},
            {"continue": "x"},
            {"sendInitialEvents": "true"},
            {"resourceVersion": "0", "limit": "1"},
        ]
        for match in ("Exact", "NotOlderThan"):
            ordinary.append({"resourceVersion": revision, "resourceVersionMatch": match})
            odd += [{"resourceVersion": version, "resourceVersionMatch": match} for version in ("0", "")]
        verb = self.rng.choice(("list", "list", "table"))
        return Step(verb, self.path, query=self._selectors() | self._choose(ordinary, odd))

    def watch_from(self, revision: str) -> Step:
        """Streaming lists are left out: Kubernetes needs etcd 3.4.31 for them, and conda-forge has 3.4.16."""
        bookmarks = {"allowWatchBookmarks": "true"}
        ordinary = [{}, {"resourceVersion": revision}, {"resourceVersion": revision} | bookmarks]
        odd = [
            {"resourceVersionMatch": "NotOlderThan", "sendInitialEvents": "false"} | bookmarks,
            {"sendInitialEvents": "true"},
            {"resourceVersion": "0"},
            {"resourceVersion": "x"},
            {"resourceVersion": revision, "resourceVersionMatch": "Exact"},
            {"limit": "1"},
        ]
        query = self._selectors() | self._choose(ordinary, odd)
        return Step("watch", self.path, query=query | {"watch": "true", "timeoutSeconds": "1"})

    def delete_selected(self) -> Sequence:
        options = self._choose([{}, {"dryRun": "All"}], [{"limit": "1"}])
        yield Step("delete", self.path, query=self._selectors() | options)
        yield Step("list", self.path, query={"labelSelector": "case=$ID"})
