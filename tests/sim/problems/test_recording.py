"""What the leader records while real controllers run applications on simulated nodes."""

from __future__ import annotations

import random

import pytest

from steersman.clock import parse_time
from steersman_control.insight.problems import recorder
from steersman_control.simulation.pods.host import Behavior
from tests.sim.controllers.conftest import service
from tests.sim.health.applications import KINDS, Application
from tests.sim.problems.recorded import simulated


def summary(records):
    return sorted((record.object.kind, record.object.name, record.count, bool(record.end)) for record in records)


@pytest.mark.release
@pytest.mark.parametrize("seed", range(2))
@simulated
async def test_a_healthy_cluster_writes_no_record(world, seed):
    rng = random.Random(seed)
    await world.apply(service("late"))
    await world.pause(20)
    await world.deploy("late")
    for step in range(15):
        kind = rng.choice(KINDS[:-1])
        name = f"job-{step}" if kind == "Job" else kind.lower()
        await world.deploy(name, f"version-{rng.randrange(3)}", kind, replicas=rng.randrange(4))
        await world.pause(rng.choice((0.1, 3, 40)))
        if pods := (await world.admin.list("pods", "default")) if rng.random() < 0.3 else ():
            await world.admin.delete("pods", rng.choice(list(pods))["metadata"]["name"], "default")
    await world.cluster.nodes.add("node-3")
    await world.pause(200)
    assert await world.records() == ()
    assert world.writes() == 0


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(3))
@simulated
async def test_each_broken_application_has_exactly_one_record(world, seed):
    rng = random.Random(seed)
    applications = [Application.generate(f"app-{number}", rng) for number in range(6)]
    for application in applications:
        await world.apply(*application.documents())
    await world.pause(330)
    records = await world.records()
    broken = [(application.kind, application.name) for application in applications if application.is_broken]
    assert sorted((record.object.kind, record.object.name) for record in records) == sorted(broken)
    assert {record.change.author for record in records} == {"alice"}


@pytest.mark.release
@simulated
async def test_a_release_that_was_rolled_back_keeps_its_times_reasons_and_author(world):
    await world.deploy("web")
    await world.pause(100)
    released = world.cluster.clock.now()
    await world.deploy("web", "crashes", user=world.user("bob", "system:masters"))
    await world.admin.patch("deployments", "web", {"metadata": {"labels": {"team": "shop"}}}, "default")
    await world.pause(120)
    assert summary(await world.records()) == [("Deployment", "web", 1, False)]
    await world.deploy("web")
    await world.pause(60)
    (record,) = await world.records()
    assert 0 <= (parse_time(record.start) - released).total_seconds() < 10
    assert 119 <= (parse_time(record.end) - released).total_seconds() < 125
    assert (record.count, record.reasons[0]) == (1, "CrashLooping")
    assert (record.change.author, record.change.verb, record.change.object.name) == ("bob", "changed", "web")
    assert record.command == f"steer logs {record.log.pod} -c main --deleted -n default"
    assert await world.records(since="50s") == ()
    assert await world.records(since="70s") == (record,)


@pytest.mark.release
@simulated
async def test_a_repetition_is_counted_unless_another_author_precedes_it(world):
    for user in (world.admin, world.admin, world.user("bob", "system:masters")):
        await world.deploy("web", "crashes", user=user)
        await world.pause(40)
        await world.deploy("web")
        await world.pause(60)
    assert [(record.change.author, record.count) for record in await world.records()] == [("bob", 1), ("alice", 2)]


@pytest.mark.release
@simulated
async def test_each_failed_run_of_a_cronjob_is_counted_once_through_changes_of_leader(world):
    await world.deploy("report", "crashes", "CronJob")
    for _ in range(7):
        await world.pause(60)
        await world.stop_recorder()
        world.start_recorder()
    await world.pause(45)
    events = await world.admin.list("events", "default")
    failed = {event["involvedObject"]["name"] for event in events if event["reason"] == "BackoffLimitExceeded"}
    assert len(failed) >= 3
    (record,) = await world.records()
    assert summary([record]) == [("CronJob", "report", len(failed), True)]
    assert "BackoffLimitExceeded" in record.warnings


@pytest.mark.release
@pytest.mark.parametrize("has_leader", [True, False])
@simulated
async def test_a_job_that_fails_and_is_deleted_between_two_looks_is_recorded(world, has_leader, monkeypatch):
    monkeypatch.setattr(recorder, "DELAY_S", 30)
    await world.pause(40)
    if not has_leader:
        await world.stop_recorder()
    (job,) = Application("once", "Job", "crashes", 1, has_service=False).documents()
    job["spec"] |= {"backoffLimit": 0, "ttlSecondsAfterFinished": 0}
    await world.apply(job)
    await world.pause(20)
    assert not await world.admin.list("jobs", "default")
    if not has_leader:
        world.start_recorder()
    await world.pause(100)
    (record,) = await world.records()
    assert summary([record]) == [("Job", "once", 1, True)]
    assert record.log.pod.startswith("once-")


@pytest.mark.release
@pytest.mark.parametrize(
    ("run", "reasons"),
    [
        (Behavior(run_s=5, exit_code=137, reason="OOMKilled"), [("OutOfMemory",)]),
        (Behavior(run_s=90, exit_code=1), [("Failed",)]),
        (Behavior(run_s=5, exit_code=1), []),  # such as a program whose database is not up yet
        (Behavior(run_s=90, exit_code=0), []),
    ],
)
@simulated
async def test_a_single_restart_is_recorded_if_it_ended_a_working_program(world, run, reasons, monkeypatch):
    monkeypatch.setattr(
        world.cluster.nodes.host, "behavior", lambda _pod, _container, number: Behavior() if number else run
    )
    await world.deploy("web", replicas=1)
    await world.pause(150)
    records = await world.records()
    assert [record.reasons for record in records] == reasons
    assert all(record.end and "--previous" in record.command for record in records)


@pytest.mark.release
@simulated
async def test_a_job_that_exceeds_its_deadline_names_its_deleted_pods(world):
    (job,) = Application("slow", "Job", "healthy", 1, has_service=False).documents()
    job["spec"]["activeDeadlineSeconds"] = 2
    await world.apply(job)
    await world.pause(60)
    (record,) = await world.records()
    assert (record.warnings, record.command) == (("DeadlineExceeded",), "steer logs job/slow --deleted -n default")


@pytest.mark.release
@simulated
async def test_a_new_leader_continues_a_problem_and_ends_one_that_is_over(world):
    await world.deploy("lasting", "crashes")
    await world.deploy("deleted", "crashes")
    await world.pause(60)
    starts = {record.start for record in await world.records()}
    await world.stop_recorder()
    await world.admin.delete("deployments", "deleted", "default")
    await world.admin.delete("services", "deleted", "default")
    await world.pause(20)
    world.start_recorder()
    await world.pause(60)
    records = await world.records()
    assert summary(records) == [("Deployment", "deleted", 1, True), ("Deployment", "lasting", 1, False)]
    assert {record.start for record in records} == starts


@simulated
async def test_a_dead_node_is_one_problem_and_each_team_sees_its_own_part(world):
    for namespace in ("shop", "blog"):
        await world.namespace(namespace)
        for number in range(7):
            await world.deploy(f"{namespace}-{number}", namespace=namespace)
    await world.pause(30)
    world.cluster.nodes.alive.discard("node-2")
    await world.pause(120)
    (record,) = await world.records()
    assert (record.object.name, record.reasons, record.end) == ("node-2", ("NodeNotReady",), "")
    assert {effect.namespace for effect in record.effects} == {"shop", "blog"}
    assert len(world.stored()) == 3
    team = await world.grant("carol", "shop", ["list"], "pods")
    (own,) = (await team.problem_records()).records
    assert (own.namespace, own.object.name, own.effects) == ("shop", "node-2", ())
    assert {name.rpartition("-")[0] for name in own.affected} == {"deployment/shop"}


@simulated
async def test_a_reboot_that_changes_no_condition_is_recorded(world):
    for boot in ("first", "second", "second", "third"):
        await world.admin.patch("nodes", "node-1", {"status": {"nodeInfo": {"bootID": boot}}}, subresource="status")
        await world.pause(30)
    (record,) = await world.records()
    assert (summary([record]), record.reasons) == ([("Node", "node-1", 2, True)], ("Rebooted",))


@simulated
async def test_a_changed_config_map_is_the_change_and_its_author_needs_its_history(world):
    settings = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web-settings", "namespace": "default"}}
    await world.apply(settings)
    await world.deploy("web", "no-volume")
    await world.pause(30)
    await world.user("bob", "system:masters").delete("configmaps", "web-settings", "default")
    for pod in await world.admin.list("pods", "default"):
        await world.admin.delete("pods", pod["metadata"]["name"], "default")
    await world.pause(1)
    for pod in await world.admin.list("pods", "default"):  # simulated nodes record no events
        await world.warn(pod, "FailedMount")
    await world.pause(100)

    async def seen():
        return (await world.user("carol").problem_records()).records

    assert await seen() == ()
    await world.grant("carol", "default", ["get"], "deployments")
    (record,) = await seen()
    assert (record.reasons[0], record.change, record.warnings) == ("CannotStart", None, ())
    await world.grant("carol", "default", ["list"], "events", "configmaps")
    (record,) = await seen()
    assert (record.change, record.warnings) == (None, ("FailedMount",))
    await world.grant("carol", "default", ["get"], "configmaps")
    (record,) = await seen()
    assert (record.change.author, record.change.verb, record.change.object.kind) == ("bob", "deleted", "ConfigMap")


@simulated
async def test_a_record_takes_no_text_from_events_and_stays_in_its_namespace(world):
    await world.namespace("shop")
    (pod,) = Application("bad", "Pod", "crashes", 1, has_service=False).documents()
    owner = {"apiVersion": "v1", "kind": "Node", "name": "node-1", "uid": "1", "controller": True}
    node = await world.admin.get("nodes", "node-1")
    pod["metadata"] |= {"namespace": "shop", "ownerReferences": [{**owner, "uid": node["metadata"]["uid"]}]}
    await world.apply(pod)
    await world.pause(40)
    reasons = ["password is hunter2", "\x1b[2JEvil", "A" * 100, *(f"Reason{number}" for number in range(20))]
    for reason in reasons:
        await world.warn(await world.admin.get("pods", "bad", "shop"), reason, "hunter2")
    await world.pause(60)
    (kv,) = world.stored()
    assert kv.key.startswith("/problems/shop/")
    assert not any(text in kv.value for text in (b"hunter2", b"Evil", b"AAAA", b"crashes", b"node-1"))
    assert len((await world.records())[0].warnings) == 8


@pytest.mark.release
@pytest.mark.parametrize("has_recorder", [True, False])
@simulated
async def test_records_go_with_their_namespace(world, has_recorder):
    """Without a recorder, the leader has an earlier version."""
    await world.namespace("shop")
    await world.deploy("web", "crashes", namespace="shop")
    await world.pause(40)
    assert len(await world.records("shop")) == 1
    if not has_recorder:
        await world.stop_recorder()
    await world.admin.delete("namespaces", "shop")
    await world.pause(60)
    assert bool(world.stored()) != has_recorder
    await world.namespace("shop")
    assert await world.records() == ()
    if not has_recorder:
        world.start_recorder()
    await world.pause(60)
    assert not world.stored()


@simulated
async def test_an_idle_cluster_is_not_judged_and_a_write_affects_only_its_namespace(world, monkeypatch):
    for namespace in ("shop", "blog"):
        await world.namespace(namespace)
        await world.deploy("web", namespace=namespace)
    await world.pause(200)
    looks = []
    survey = recorder.Survey
    monkeypatch.setattr(recorder, "Survey", lambda name, *others: looks.append(name) or survey(name, *others))
    await world.pause(600)
    assert looks == []
    await world.deploy("web", namespace="shop", replicas=3)
    await world.pause(60)
    assert set(looks) == {"shop"}


@pytest.mark.release
@simulated
async def test_an_expired_record_is_deleted_in_a_quiet_namespace(world, monkeypatch):
    monkeypatch.setattr("steersman_control.insight.problems.record.KEEP_MS", 100_000)
    monkeypatch.setattr(recorder, "SWEEP_S", 60)
    await world.stop_recorder()
    world.start_recorder()
    await world.deploy("once", "crashes", "Job")
    await world.pause(90)
    assert len(world.stored()) == 1
    await world.pause(120)
    assert not world.stored()
