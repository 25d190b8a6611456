"""The migration of what earlier releases stored."""

from __future__ import annotations

import json
from itertools import count
from unittest.mock import AsyncMock

import pytest

from steersman import AsyncClient
from steersman.clock import ManualClock, SeededEntropy
from steersman.document import annotations_of
from steersman_common.settings import RETIRED_SWITCHES
from steersman_control import registry
from steersman_control.api.context import ApiContext
from steersman_control.api.handlers import Handlers
from steersman_control.api.leadership import Leadership
from steersman_control.api.local import LocalTransport
from steersman_control.ca.identity import member
from steersman_control.images.contents import Contents, QuotaError
from steersman_control.images.names import ImageNames
from steersman_control.images.quota import Quotas
from steersman_control.images.service import ImageRegistry
from steersman_control.member import bootstrap, migration
from steersman_control.store.interface import NoLeaderError, Put, Txn
from steersman_control.store.local import LocalStore

MARK, QUOTA = "steersman.io/default-toleration", "steersman.io/image-quota"
ON_NODES, PERIOD = "steersman.io/load-balancer-on-nodes", "steersman.io/trash-period"
FIVE_SECONDS = {
    "key": "node.kubernetes.io/unreachable",
    "operator": "Exists",
    "effect": "NoExecute",
    "tolerationSeconds": 5,
}
CAPACITY = 1_000_000


class OldCluster:
    """A store as a release without defaults left it."""

    def __init__(self, folder):
        clock, entropy = ManualClock(), SeededEntropy(1)
        self.store = LocalStore(clock)
        self.context = ApiContext(self.store, Leadership("a", alone=True), clock, entropy, dynamic_admission=tuple)
        self.client = AsyncClient(LocalTransport(Handlers(self.context), member("a")))
        peers = AsyncMock(names=[], **{"fetch.return_value": False, "copied.return_value": []})
        contents = Contents(folder, CAPACITY, clock, entropy)
        uid_of = self.context.namespace_uid
        self.images = ImageRegistry(contents, ImageNames(self.store), peers, clock, uid_of, lambda: True)

    async def start(self, settings=None):
        await self.create("Namespace", "kube-system", annotations=settings or {})
        await bootstrap.ensure(self.client, "10.96.0.0/16", "10.96.0.10")
        await self.rewrite("ServiceCIDR", "", "kubernetes", lambda document: document.pop("status"))
        return self

    async def create(self, kind, name, spec=None, **metadata):
        api_version = registry.REGISTRY.find(kind=kind).api_version
        document = {"apiVersion": api_version, "kind": kind, "metadata": {"name": name, **metadata}}
        return await self.client.create(document | ({"spec": spec} if spec else {}))

    async def rewrite(self, kind, namespace, name, edit):
        key = registry.REGISTRY.find(kind=kind).key(namespace, name)
        document = registry.decode_stored(self.store.peek(key).value)
        edit(document)
        await self.store.commit([Txn((Put(key, *registry.encode(document)),))])

    async def add_job(self, name, tolerations=()):
        """Create a Job with a pod that lacks the mark."""
        spec = {"containers": [{"name": "app", "image": "app"}], "restartPolicy": "Never", "tolerations": tolerations}
        job = await self.create("Job", name, {"template": {"spec": spec}})
        owner = {"apiVersion": "batch/v1", "kind": "Job", "name": name, "uid": job["metadata"]["uid"]}
        await self.client.create({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": name}})
        await self.create(
            "Pod", name, spec | {"serviceAccountName": name}, ownerReferences=[owner | {"controller": True}]
        )
        await self.rewrite("Pod", "default", name, lambda pod: pod["metadata"].pop("annotations", None))

    async def push(self, namespace, size):
        await self.create("Namespace", namespace)
        scope = self.images.scope(namespace)
        upload = await self.images.contents.start_upload(size)
        await upload.add(namespace.encode().ljust(size))
        config = await upload.finish()
        self.images.recent.add(scope, [config])
        manifest = json.dumps({"config": {"digest": config, "size": size}, "layers": []}).encode()
        await self.images.name(scope, f"{namespace}web", "1", await self.images.put_manifest(scope, manifest, ""), "me")

    async def migrate(self, *, has_pool=False):
        await migration.Migration(self.context, self.images, has_pool).run()

    async def annotations(self, kind="Namespace", name="kube-system"):
        return annotations_of(await self.client.get(kind, name))

    async def annotate(self, annotations):
        await self.client.patch("Namespace", "kube-system", {"metadata": {"annotations": annotations}})

    def objects(self):
        """Return everything in the store, without revisions."""
        found = {
            kv.key: json.loads(kv.value) for kv in self.store.present("/").kvs if kv.value.startswith((b"{", b"t"))
        }
        for value in found.values():
            if isinstance(value, dict):
                value.get("metadata", {}).pop("resourceVersion", None)
        return found


async def test_an_old_cluster_gets_every_default_and_keeps_its_own_settings(tmp_path):
    own = {PERIOD: "0", "steersman.io/external-addresses": "false", ON_NODES: "false"}
    cluster = await OldCluster(tmp_path).start(own | {"steersman.io/mountable-secrets": "false"})
    await cluster.migrate()
    defaults = {"steersman.io/default-image-quota": "50%", "steersman.io/fast-scale-up": "true"}
    assert await cluster.annotations() == own | defaults | dict.fromkeys(RETIRED_SWITCHES, "true")
    assert (await cluster.client.get("ServiceCIDR", "kubernetes"))["status"]["conditions"][0]["type"] == "Ready"


@pytest.mark.parametrize(
    ("has_pool", "service_type", "expected"),
    [(False, "ClusterIP", "true"), (False, "LoadBalancer", None), (True, "ClusterIP", None)],
)
async def test_load_balancers_are_enabled_on_nodes_only_if_no_port_opens(tmp_path, has_pool, service_type, expected):
    cluster = await OldCluster(tmp_path).start()
    await cluster.create("Service", "db", {"type": service_type, "ports": [{"port": 5432}]})
    await cluster.migrate(has_pool=has_pool)
    assert (await cluster.annotations()).get(ON_NODES) == expected


@pytest.mark.parametrize("has_pool", [False, True])
@pytest.mark.parametrize("disabled", [[], ["servicelb"]])
async def test_a_new_cluster_keeps_the_settings_that_it_was_created_with(tmp_path, has_pool, disabled):
    cluster = OldCluster(tmp_path)
    await bootstrap.ensure(cluster.client, "10.96.0.0/16", "", balance_on_nodes=not has_pool, disabled=disabled)
    before = cluster.objects()
    await cluster.migrate(has_pool=has_pool)
    assert cluster.objects() == before | {migration.DONE: True}


async def test_a_later_leader_does_not_enable_what_an_administrator_has_removed(tmp_path):
    cluster = await OldCluster(tmp_path).start()
    await cluster.migrate()
    await cluster.annotate({ON_NODES: None})
    revision = cluster.store.revision
    await cluster.migrate()
    assert cluster.store.revision == revision


async def test_a_second_upgrade_restores_what_was_turned_off_after_a_rollback(tmp_path):
    cluster = await OldCluster(tmp_path).start()
    await cluster.migrate()
    before = await cluster.annotations()
    await cluster.annotate({"steersman.io/check-source-addresses": "false", PERIOD: None})
    await cluster.migrate()
    assert await cluster.annotations() == before


async def test_only_a_toleration_that_nobody_chose_is_marked(tmp_path, monkeypatch):
    monkeypatch.setattr(migration, "PAGE_SIZE", 2)
    cluster = await OldCluster(tmp_path).start()
    await cluster.add_job("chosen", [FIVE_SECONDS])
    await cluster.add_job("longer", [FIVE_SECONDS | {"tolerationSeconds": 60}])
    await cluster.add_job("old")
    before = cluster.objects()
    await cluster.migrate()
    after = cluster.objects()
    assert after["/core/pods/default/old"]["metadata"].pop("annotations") == {MARK: "true"}
    for key, value in before.items():
        if key.startswith(("/core/pods/", "/batch/")):
            assert after[key] == value


async def test_a_pod_that_changes_meanwhile_keeps_the_change_and_is_marked(tmp_path, monkeypatch):
    cluster = await OldCluster(tmp_path).start()
    await cluster.add_job("old")
    commit = cluster.store.commit

    async def after_another_write(transactions):
        monkeypatch.undo()
        await cluster.client.patch("Pod", "old", {"metadata": {"annotations": {"team": "a"}}})
        return await commit(transactions)

    monkeypatch.setattr(cluster.store, "commit", after_another_write)
    await cluster.migrate()
    assert await cluster.annotations("Pod", "old") == {"team": "a", MARK: "true"}


async def test_a_namespace_above_the_default_quota_can_still_push(tmp_path):
    cluster = await OldCluster(tmp_path).start()
    await cluster.push("large", CAPACITY * 6 // 10)
    await cluster.push("small", CAPACITY // 100)
    quotas = Quotas(cluster.images, lambda name: annotations_of(cluster.context.find("Namespace", "", name)))
    with pytest.raises(QuotaError):
        await quotas.admit(cluster.images.scope("large"), 1)
    await cluster.migrate()
    await quotas.admit(cluster.images.scope("large"), 1)
    assert QUOTA not in await cluster.annotations(name="small")


async def test_a_quota_that_applied_before_gets_no_exemption(tmp_path):
    cluster = await OldCluster(tmp_path).start({"steersman.io/default-image-quota": "10%"})
    await cluster.push("large", CAPACITY * 6 // 10)
    await cluster.migrate()
    assert QUOTA not in await cluster.annotations(name="large")


async def test_a_migration_that_is_interrupted_at_any_write_ends_in_the_same_state(tmp_path):
    async def old_cluster(name):
        cluster = await OldCluster(tmp_path / name).start()
        await cluster.add_job("old")
        await cluster.push("large", CAPACITY * 6 // 10)
        return cluster

    def interrupt(store, after):
        commit, writes = store.commit, count(1)

        async def until_interrupted(transactions):
            results = await commit(transactions)
            if next(writes) == after:
                raise NoLeaderError("killed", uncertain=True)
            return results

        store.commit = until_interrupted

    whole = await old_cluster("whole")
    revision = whole.store.revision
    await whole.migrate()
    write_count = whole.store.revision - revision
    assert write_count == 5
    for number in range(1, write_count + 1):
        cluster = await old_cluster(str(number))
        interrupt(cluster.store, number)
        with pytest.raises(NoLeaderError):
            await cluster.migrate()
        await cluster.migrate()
        assert cluster.objects() == whole.objects()
