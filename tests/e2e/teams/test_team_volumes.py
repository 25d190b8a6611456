"""A team lists, restores and erases its own deleted volumes, and no others."""

from __future__ import annotations

from tests.e2e.raised import Lab, eventually
from tests.e2e.teams.team import Team
from tests.e2e.volumes.volumefaults import claim, user

TRASH = "/apis/storage.steersman.io/v1/trashedvolumes"


def test_a_deleted_volume_belongs_to_its_team(lab: Lab, owner: Team, other: Team) -> None:
    def delete(name: str) -> None:
        lab.client.delete("pods", name, owner.namespace, grace=0)
        lab.client.delete("pvc", name, owner.namespace)
        eventually(lambda: volume in owner.request(own_trash)[1], "the volume is in the trash")

    uid = lab.client.get("namespaces", owner.namespace)["metadata"]["uid"]
    own_trash = f"{TRASH}?fieldSelector=spec.namespace={owner.namespace},spec.namespaceUID={uid}"
    owner.apply(claim("data", "16Mi"), user("data", "sleep 1000"))
    (pod,) = lab.wait_ready(owner.namespace, "data")
    lab.in_pod(owner.namespace, "data", f"echo {owner.marker} >/data/rows")
    volume = lab.client.get("pvc", "data", owner.namespace)["spec"]["volumeName"]
    delete("data")

    assert volume in owner.steer("volume", "list")
    assert volume not in other.steer("volume", "list")
    for path in (TRASH, own_trash, own_trash.replace(owner.namespace, other.namespace), f"{TRASH}/{volume}"):
        assert other.request(path)[0] == other.request(path, "DELETE")[0] == 403
    other.apply(claim("foreign", "16Mi", volumeName=volume))

    owner.steer("volume", "restore", "data", "--claim", "back")
    owner.apply(user("back", "sleep 1000"))
    lab.wait_ready(owner.namespace, "back")
    assert owner.marker in lab.in_pod(owner.namespace, "back", "cat /data/rows")

    delete("back")
    owner.steer("volume", "delete", "back", "--yes")
    assert volume not in lab.on(pod.spec.node_name, "ls -a /var/lib/steersman/volumes")
