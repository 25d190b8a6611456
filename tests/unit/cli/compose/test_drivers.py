"""The class and size of a volume's claim."""

import pytest

from steersman_cli.compose.conversion import _drivers
from steersman_cli.compose.conversion.notes import Notes
from steersman_cli.compose.loading.project import ProjectError
from steersman_common.volumes.local import UNLIMITED


def claim_of(volume, existing=None):
    claim = {"metadata": {"name": "data"}}
    _drivers.set_storage(claim, volume, existing)
    spec = claim["spec"]
    return (
        spec.get("storageClassName"),
        spec["resources"]["requests"]["storage"],
        claim["metadata"]["annotations"][UNLIMITED],
    )


@pytest.mark.parametrize("volume", [None, {}, {"driver": "local"}])
def test_volume_without_a_size_has_no_limit(volume):
    assert claim_of(volume) == (None, "10Gi", "true")


def test_driver_names_a_class():
    assert claim_of({"driver": "replicated", "driver_opts": {"size": "2Gi"}}) == ("replicated", "2Gi", "false")


def test_class_needs_a_size():
    with pytest.raises(ProjectError, match="needs a size"):
        claim_of({"driver": "replicated"})


@pytest.mark.parametrize(("stated", "size"), [("10g", "10Gi"), ("500m", "500Mi"), ("1.5GB", "1.5Gi"), ("1G", "1G")])
def test_sizes_in_dockers_units_are_accepted(stated, size):
    assert claim_of({"driver_opts": {"size": stated}})[1] == size


@pytest.mark.parametrize("stated", [5, "5", "large", "-1Gi"])
def test_size_without_a_unit_is_refused(stated):
    """https://github.com/docker/compose/issues/2899: a plug-in takes 5 for gigabytes, and a claim for bytes."""
    with pytest.raises(ProjectError, match="20Gi"):
        claim_of({"driver_opts": {"size": stated}})


def test_claim_shrinks_only_with_another_class():
    existing = {"metadata": {}, "spec": {"storageClassName": "local", "resources": {"requests": {"storage": "10Gi"}}}}
    assert claim_of({"driver_opts": {"size": "1Gi"}}, existing)[1] == "10Gi"
    assert claim_of({"driver": "replicated", "driver_opts": {"size": "1Gi"}}, existing)[1] == "1Gi"


@pytest.mark.parametrize(
    "volume",
    [{"driver": "rclone"}, {"driver": "vieux/sshfs"}, {"driver": "rexray", "driver_opts": {"volumetype": "gp2"}}],
)
def test_plug_in_is_unsafe_to_ignore(volume):
    notes = Notes("data", section="volumes")
    assert _drivers.mount_of(volume, notes, "data", ()) is None
    assert [finding.unsafe for finding in notes.findings] == [True]
