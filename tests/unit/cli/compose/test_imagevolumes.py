"""The VOLUME directories of images as anonymous volumes."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from steersman.types import Pod
from steersman_cli.compose.conversion import _claims
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _inspection, _oneoff, _replacements, _states
from tests.unit.cli.compose.conftest import options_of, template_of


def project_of(**services):
    full = {name: {"image": "x", **service} for name, service in services.items()}
    return Project("p", {"name": "p", "services": full, "volumes": {"named": {}}}, ())


def with_volumes(volumes, **services):
    return convert(project_of(**services), local=True, image_volumes=volumes)


def claims_by_path(conversion, service):
    spec = template_of(conversion, service)["spec"]
    claims = {volume["name"]: volume.get("persistentVolumeClaim", {}).get("claimName") for volume in spec["volumes"]}
    return [(mount["mountPath"], claims[mount["name"]]) for mount in spec["containers"][0]["volumeMounts"]]


def test_a_volume_of_the_image_gets_the_claim_of_an_anonymous_volume():
    of_image = with_volumes({"db": ["data/"]}, db={})
    of_file = with_volumes({}, db={"volumes": [{"type": "volume", "target": "/data"}]})
    assert claims_by_path(of_image, "db") == claims_by_path(of_file, "db")
    assert options_of(of_image, "db")["fill"] == ["/data"]


@pytest.mark.parametrize(
    "service",
    [
        {"volumes": [{"type": "volume", "source": "named", "target": "/data/"}]},
        {"volumes": [{"type": "bind", "source": "/x", "target": "/data"}]},
        {"volumes": [{"type": "tmpfs", "target": "/data"}]},
        {"tmpfs": ["/data/:size=1m"]},
    ],
)
def test_a_covered_volume_changes_nothing(service):
    assert with_volumes({"db": ["/data"]}, db=service).documents == with_volumes({}, db=service).documents


@pytest.mark.parametrize("target", ["/var", "/var/data/logs"])
def test_a_mount_above_or_below_does_not_cover_a_volume(target):
    service = {"volumes": [{"type": "bind", "source": "/x", "target": target}]}
    assert dict(claims_by_path(with_volumes({"db": ["/var/data"]}, db=service), "db"))["/var/data"]


def test_volumes_from_shares_the_volume_unless_the_file_mounts_something_there():
    heirs = {"heir": {"volumes_from": ["db"]}, "other": {"volumes_from": ["db"], "tmpfs": ["/data"]}}
    conversion = with_volumes({"db": ["/data"], "heir": ["/data"]}, db={}, **heirs)
    assert claims_by_path(conversion, "heir") == claims_by_path(conversion, "db")
    assert claims_by_path(conversion, "other") == [("/data", None)]


@pytest.mark.parametrize(
    "keys",
    [
        {"x-step": {"service": "web", "key": "pre_start", "timeout_s": None}},
        {"triggers": {"schedule": [{"cron": "0 3 * * *"}]}},
        {"triggers": {"manual": True}},
    ],
)
def test_a_step_or_a_job_gets_a_claim_only_for_a_volume_of_a_service(keys):
    once = keys | {"volumes_from": ["web"], "volumes": [{"type": "volume", "target": "/own"}]}
    conversion = with_volumes({"web": ["/shared"], "once": ["/shared", "/image"]}, web={}, once=once)
    assert claims_by_path(conversion, "once") == [*claims_by_path(conversion, "web"), ("/own", None), ("/image", None)]
    assert conversion.shared == with_volumes({"web": ["/shared"]}, web={}).shared
    assert "/image" in options_of(conversion, "once")["fill"]
    assert not conversion.findings


def test_a_job_keeps_a_volume_that_another_job_mounts():
    job = {"triggers": {"manual": True}}
    conversion = with_volumes({"first": ["/data"]}, first=job, second=job | {"volumes_from": ["first"]})
    assert dict(claims_by_path(conversion, "second"))["/data"]
    assert claims_by_path(conversion, "second") == claims_by_path(conversion, "first")


def test_run_does_not_mount_the_anonymous_volumes_of_its_service():
    project = _oneoff.with_overrides(project_of(db={}, heir={"volumes_from": ["db"]}), "db", {"volumes": []})
    conversion = convert(project, local=True, image_volumes={"db": ["/data"]})
    assert conversion.services["db"][-1]["kind"] == "Job"
    (volume,) = _oneoff.pod_of(conversion, "db", name="", stdin=False)["spec"]["volumes"]
    assert volume["emptyDir"] == {}


def test_replicas_with_a_volume_only_warn():
    (finding,) = with_volumes({"db": ["/data"]}, db={"scale": 2}).findings
    assert (finding.path, finding.unsafe) == (("services", "db", "image"), False)


def test_a_volume_never_gets_the_claim_of_an_earlier_container():
    existing = []
    for number in range(6):
        name = _claims.Claims("p", existing).choose("p_db-data", "db-data")
        metadata = {"name": name, "labels": {_claims.PROJECT: "p"}, "annotations": {_claims.VOLUME: f"uid-{number}"}}
        existing.append({"metadata": metadata})
    assert len({claim["metadata"]["name"] for claim in existing}) == 6


def test_a_service_that_restarts_with_a_changed_dependency_is_replaced():
    others = {"web": {"depends_on": {"db": {"restart": True}}}, "cache": {"depends_on": {"db": {}}}}
    before = with_volumes({}, db={}, **others)
    existing = {name: _states.Service(documents[-1], ()) for name, documents in before.services.items()}
    project = project_of(db={"user": "new"}, **others)
    after = convert(project, local=True)
    assert _replacements.replaced(after, project, after.order, existing, forced=(), no_recreate=False) == {"db", "web"}


async def inspect(state, events=()):
    client = AsyncMock()
    client.create.return_value = {"metadata": {"name": "db-image"}}
    client.get.return_value = Pod.from_dict({"status": {"containerStatuses": [{"name": "db", "state": state}]}})
    client.list.return_value = SimpleNamespace(items=events)
    spec = template_of(with_volumes({}, db={}), "db")["spec"]
    try:
        return await _inspection.on_node(client, "p", "p", spec, node="", timeout_s=0)
    finally:
        client.delete.assert_awaited_once()


async def test_an_image_that_cannot_be_pulled_is_an_error():
    with pytest.raises(_inspection.PullError, match="denied"):
        await inspect({"waiting": {"reason": "ErrImagePull", "message": "denied"}})
