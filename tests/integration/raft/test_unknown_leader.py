"""A leader that the receiver's log does not know yet is answered, else it could never tell what the log lacks."""

from __future__ import annotations

from dataclasses import replace

from tests.integration.raft.conftest import Lab
from tests.support.patience import PATIENCE_S

THREE = ("control-1", "control-2", "control-3")


async def led_by_the_fourth(lab: Lab, *, without: str) -> None:
    """Three members, one of which is away while a fourth comes, votes and leads."""
    # So that an old membership is in force for a moment.
    lab.adjust = lambda config: replace(config, max_append_bytes=100)
    for name in THREE:
        await lab.start(name)
    leader = await lab.leader()
    if leader.config.name == without:
        leader = await lab.hand_over("control-2")
    for number in range(30):
        await leader.propose(b"early-%d" % number)
    await lab.kill(without)
    await leader.add_member("control-4", lab.addresses["control-4"])
    fourth = await lab.start("control-4", joining=True)
    await fourth.barrier(PATIENCE_S)
    await leader.promote_member("control-4")
    leader = await lab.hand_over("control-4")
    assert leader is fourth
    await leader.propose(b"late")


async def test_a_member_that_was_away_follows_a_leader_that_came_meanwhile(raft_lab: Lab) -> None:
    await led_by_the_fourth(raft_lab, without="control-3")
    back = await raft_lab.start("control-3")
    await back.barrier(PATIENCE_S)
    assert raft_lab.machines["control-3"].history[-1] == b"late"


async def replaced_by_an_empty_one(lab: Lab, name: str) -> None:
    """Remove a member and let it come again, with nothing but its name."""
    leader = lab.nodes["control-4"]
    await leader.remove_member(name)
    if name in lab.nodes:
        await lab.kill(name)
    for path in (lab.folder / name / "raft").iterdir():
        path.unlink()
    await leader.add_member(name, lab.addresses[name])
    await (await lab.start(name, joining=True)).barrier(PATIENCE_S)
    await leader.promote_member(name)


async def test_a_new_member_passes_memberships_without_the_leader(raft_lab: Lab) -> None:
    await led_by_the_fourth(raft_lab, without="control-3")
    await replaced_by_an_empty_one(raft_lab, "control-1")
    leader = raft_lab.nodes["control-4"]
    await leader.remove_member("control-3")
    leader = await raft_lab.hand_over("control-1")
    for path in (raft_lab.folder / "control-3" / "raft").iterdir():
        path.unlink()
    await leader.add_member("control-3", raft_lab.addresses["control-3"])
    await (await raft_lab.start("control-3", joining=True)).barrier(PATIENCE_S)
    assert raft_lab.machines["control-3"].history[-1] == b"late"
