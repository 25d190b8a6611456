"""Which layers a copy builds on, and what it takes from them."""

import datetime as dt
import io
import tarfile
from unittest.mock import Mock

import pytest

from steersman_common.volumes import stamps
from steersman_storage.backup.contents import catalog, expiry, extraction, layers
from steersman_storage.backup.contents.layers import Layer
from steersman_storage.backup.saving import incremental


def layer(name, size, used):
    return Layer(name, size, "sha", [stamps.File(b"%032d" % used, used, b"./file")])


def ids(chosen):
    return [each.id for each in chosen]


def test_photos_beside_a_changing_database_are_not_read_again():
    assert ids(layers.worth_reusing([layer("base", 150, 50), layer("database", 100, 100)], 150)) == ["base", "database"]


def test_a_small_file_does_not_keep_each_old_version_of_a_database():
    days = [layer(f"day-{day}", 100 + day, day) for day in range(1, 6)]
    assert ids(layers.worth_reusing(days, 115)) == ["day-4", "day-5"]


def test_the_smallest_layers_go_when_there_are_too_many():
    many = [layer(f"{size:03}", size, size) for size in range(100, 0, -1)]
    assert layers.worth_reusing(many, 5050) == many[: layers.MAX_LAYERS - 1]


NOW = dt.datetime(2030, 3, 1, tzinfo=dt.UTC)


def id_from(days_ago):
    return (NOW - dt.timedelta(days=days_ago)).strftime(catalog.ID_TIME) + "-abcd"


def snapshot(name, path, *tags):
    return {"id": name, "time": "", "hostname": "prod", "paths": [path], "tags": list(tags)}


def layer_snapshot(layer_id):
    return snapshot(layer_id, f"/{layer_id}.tar", layers.TAG, f"layer={layer_id}")


def backup(number, needed, *tags):
    """The snapshots of a backup of one volume. The ID of its archive's snapshot lists the layers, if there are any."""
    own = f"backup={number}"
    summary = ("time=2030-01-01T00:00:00Z", f"order={number}", "status=Complete", "volumes=1", "size=1")
    return [
        snapshot(" ".join(needed), "/pvc-1.tar", own, *([f"layers={'.'.join(needed)}"] if needed else [])),
        snapshot(f"cluster-{number}", "/cluster.tar", own, *summary, "cluster-uid=own", *tags),
    ]


OLD, FIRST, SECOND, DELETED, FUTURE = map(id_from, (31, 29, 1, 2, -5))
DAMAGED = ("live=0", "status=Damaged", "damaged=pvc-1.tar")


@pytest.mark.parametrize(
    ("later_backups", "expected"),
    [
        pytest.param(backup(2, [FIRST, SECOND], "live=0"), [FIRST, SECOND], id="newest"),
        pytest.param(backup(2, [SECOND], "live=1", "live.pvc-2=live"), [SECOND], id="another volume is live"),
        pytest.param(backup(2, [SECOND], "live=1", "live.pvc-1=live"), [FIRST], id="live"),
        pytest.param(backup(2, [SECOND]), [FIRST], id="too many live copies to name"),
        pytest.param(backup(2, [], "live=0"), [FIRST], id="plain"),
        pytest.param(backup(2, [SECOND], "live=0", "cluster-uid=other"), [FIRST], id="another cluster"),
        pytest.param(backup(2, [SECOND], *DAMAGED), [FIRST], id="damaged"),
        pytest.param(backup(2, [FIRST, SECOND], *DAMAGED), [], id="shares a layer with a damaged copy"),
        pytest.param(backup(2, [SECOND], "live=0")[:1], [FIRST], id="unfinished"),
        pytest.param(backup(2, [OLD, DELETED, SECOND, FUTURE], "live=0"), [SECOND], id="unusable layers"),
    ],
)
def test_which_layers_a_backup_builds_on(later_backups, expected):
    restic = Mock()
    stored_layers = map(layer_snapshot, (OLD, FIRST, SECOND, FUTURE))
    stored = [*stored_layers, *backup(1, [FIRST], "live=0"), *later_backups]
    restic.download = lambda needed, _file: io.BytesIO(layers.encode([layer(name, 9, 9) for name in needed.split()]))
    parents = incremental.Parents(restic, stored, Mock(cluster_uid="own"), NOW)
    assert ids(parents.layers_for("pvc-1.tar")) == expected


def test_a_layer_is_unneeded_if_no_index_names_it_and_no_running_backup_can_have_made_it():
    released, running = id_from(0.2), id_from(0.1)
    stored = [*map(layer_snapshot, (OLD, FIRST, SECOND, released, running)), *backup(1, [FIRST, SECOND])]
    assert expiry.unneeded_layers(stored, {SECOND, released}, NOW) == [OLD, released]


def archive_with(*names):
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w", format=tarfile.PAX_FORMAT) as tar:
        for name in names:
            entry = tarfile.TarInfo(name)
            entry.size = 700
            tar.addfile(entry, io.BytesIO(bytes(700)))
    return output.getvalue()


@pytest.mark.parametrize("chunk_size", [1, 513, 100_000])
def test_entries_are_taken_from_chunks_of_any_size(chunk_size):
    archive, long_name = archive_with("./a", "./b", "./" + "c" * 200), "./" + "c" * 200
    chunks = (archive[start : start + chunk_size] for start in range(0, len(archive), chunk_size))
    taken = b"".join(extraction.entries(chunks, [b"./a", long_name.encode()]))
    with tarfile.open(fileobj=io.BytesIO(taken)) as tar:
        assert tar.getnames() == ["./a", long_name]
    assert next(chunks, None) is None, "the checksum is at the end"


@pytest.mark.parametrize(("length", "problem"), [(None, "lacks the file './b'"), (600, "truncated")])
def test_a_layer_without_a_needed_file_is_an_error(length, problem):
    with pytest.raises(ValueError, match=problem):
        list(extraction.entries(iter([archive_with("./a")[:length]]), [b"./b"]))


@pytest.mark.parametrize("content", [b"short 1 ./a\0", b"%032d -1 ./a\0" % 0, b"%032d 1 ./a" % 0, b"\0"])
def test_an_invalid_list_of_files_is_refused(content):
    with pytest.raises(ValueError, match=r"list of files|unpack"):
        stamps.decode(content)
