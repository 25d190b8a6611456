"""A directory that was saved without a size limit is restored without one."""

import pytest

from steersman_common.volumes.local import ADOPTED, LAYOUT
from steersman_storage.backup.restoreplan import had_no_limit


def volume(annotations):
    return {
        "metadata": {"annotations": annotations},
        "spec": {"volumeMode": "Filesystem", "capacity": {"storage": "1Mi"}},
    }


@pytest.mark.parametrize(
    ("saved", "archive_bytes", "target", "expected"),
    [
        ({LAYOUT: "directory"}, 2 << 20, {}, True),
        ({LAYOUT: "directory", ADOPTED: "pvc-1"}, 1, {}, True),  # small files take more space than their archive
        ({LAYOUT: "directory"}, 1, {}, False),
        ({LAYOUT: "image"}, 2 << 20, {}, False),
        ({LAYOUT: "directory"}, 2 << 20, {LAYOUT: "image"}, False),
    ],
)
def test_only_a_directory_that_may_exceed_its_size_loses_the_limit(saved, archive_bytes, target, expected):
    assert had_no_limit(volume(saved), archive_bytes, volume(target)) == expected
