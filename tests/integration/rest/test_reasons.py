"""Why, changes and undo over REST; all that one kubectl command wrote is one change."""

import pytest

from tests.integration.served import InProcessCluster, config_map

pytestmark = pytest.mark.release

SESSION = {"Kubectl_Session": "5f0c", "Kubectl_Command": "kubectl apply"}


async def test_a_command_of_kubectl_is_explained_and_undone_as_one(cluster, rest, place):
    path = f"{place}/configmaps"
    made = [(await rest.ask("POST", path, config_map(name), **SESSION)).json for name in ("a", "b")]
    revision = made[0]["metadata"]["resourceVersion"]
    why = await rest.get(f"/why{path}/a")
    assert (why.status, why.json["state"]) == (200, "fine")
    namespace = place.rpartition("/")[2]
    (change,) = (await rest.get(f"/changes?namespace={namespace}&limit=1")).json
    assert change["revision"] == int(revision)
    assert len(change["findings"]) == 1
    stranger = cluster.rest(user="alice")
    assert (await stranger.get(f"/why{path}/a")).status == 403
    assert (await stranger.get("/changes")).json == []
    assert (await rest.get(f"/undo/{revision}")).status == 405
    assert (await rest.ask("POST", f"/undo/{revision}?dryRun=true")).status == 422
    assert not (await rest.ask("POST", f"/undo/{revision}?dryRun=All")).json.get("done")
    undone = await rest.ask("POST", f"/undo/{revision}")
    assert undone.json["done"], undone.json
    assert (await rest.get(path)).json["items"] == [
        one for one in (await rest.get(path)).json["items"] if one["metadata"]["name"] == "kube-root-ca.crt"
    ]


async def test_since_a_time_before_the_cluster_existed_lists_all_changes(tmp_path):
    async with InProcessCluster(tmp_path, 1) as young:
        rest, path = young.rest(), "/api/v1/namespaces/default/configmaps"
        assert (await rest.ask("POST", path, config_map("a"))).status == 201
        why = await rest.get(f"/why{path}/a?since=30m")
        assert why.status == 200, why.json
        assert "1 change" in why.json["answer"]
        assert (await rest.get(f"/why{path}/a?at=30m")).status == 410


async def test_the_user_of_one_namespace_can_ask_about_that_namespace(cluster, rest, place):
    binding = {
        "metadata": {"name": "alice"},
        "subjects": [{"kind": "User", "name": "alice"}],
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"},
    }
    await rest.made(f"/apis/rbac.authorization.k8s.io/v1{place.removeprefix('/api/v1')}/rolebindings", binding)
    why = await cluster.rest(user="alice").until(f"/why{place}", lambda answer: answer.status == 200)
    assert why.json["state"] == "fine", why.json["answer"]
