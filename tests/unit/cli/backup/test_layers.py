"""Which layers a copy builds on, and what it takes from them."""

import io
import tarfile

import pytest

from steersman_cli.backup import extraction, layers
from steersman_cli.backup.layers import Layer
from steersman_common.volumes import stamps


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
