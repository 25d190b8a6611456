"""Generated archives with gaps at any byte. Python's `tarfile`, on the intact archive, says which entries are real."""

from __future__ import annotations

import io
import os
import random
import subprocess
import tarfile
from pathlib import Path

import pytest

from steersman_common.volumes import archives, stamps
from steersman_node.volumes.transfer import changes
from steersman_storage.backup.restoring import comparison
from steersman_storage.backup.salvaging import survivors
from steersman_storage.backup.salvaging.survivors import Gap
from tests.support import depth

SEEDS = depth.seeds(6)
CASES = 150
FOREIGN_TAR = (["tar", "-c", "."], ["tar", "-c", "--format=posix", "--numeric-owner", "."])


def own_archive(root: Path) -> bytes:
    return subprocess.check_output(archives.create_command(root, block=False))


def fill(root: Path, rng: random.Random, *, with_own_archive: bool) -> None:
    """Write files, then tar files of them, and then other contents of the same sizes."""
    (root / "m").mkdir()
    paths = [root / f"{rng.choice(('a', 'm/', 'm/' + 'n' * 120, 'y'))}{number}" for number in range(30)]
    for path in paths:
        path.write_bytes(rng.randbytes(rng.choice((0, 10, 512, 3000))))
    with (root / "sparse").open("wb") as file:
        file.seek(1 << 20)
        file.write(b"end")
    for path in rng.sample(paths, 8):
        os.utime(path, (1, 1))  # such a file needs no extended header
    contents = [subprocess.check_output(command, cwd=root) for command in FOREIGN_TAR]
    if with_own_archive:
        contents.append(own_archive(root))
    for number, content in enumerate(contents):
        name = f"{rng.choice(('0', 'm/', 'x', 'z'))}{number}.tar"
        (root / name).write_bytes(content if rng.random() < 0.7 else content[: rng.randrange(len(content))])
    for path in rng.sample(paths, 20):
        path.write_bytes(rng.randbytes(path.stat().st_size))
    (root / "z-link").hardlink_to(paths[0])


def real_entries(content: bytes) -> dict[int, tuple[str, int]]:
    """By offset: the name and the end of each entry."""
    with tarfile.open(fileobj=io.BytesIO(content)) as archive:
        members = archive.getmembers()
        ends = [*(member.offset for member in members[1:]), archive.offset]
    return {member.offset: (member.name, end) for member, end in zip(members, ends, strict=True)}


def with_gaps(content: bytes, rng: random.Random, count: int) -> tuple[bytes, list[Gap]]:
    damaged, gaps = bytearray(content), []
    for start in sorted(rng.sample(range(len(content)), count)):
        end = min(len(content), start + rng.choice((1, 600, 5000, 40_000)))
        if not gaps or gaps[-1].end <= start:
            gaps.append(Gap(start, end))
            damaged[start:end] = bytes(end - start)
    return bytes(damaged), gaps


def listed_files(root: Path) -> list[stamps.File]:
    scan = changes.scan(root)
    later = scan.moment._replace(time=scan.moment.time + 60)
    return list(changes.layer_of(scan._replace(moment=later), ()).files)


@pytest.mark.parametrize(("has_list", "with_own_archive"), [(False, False), (True, True), (True, False)])
@pytest.mark.no_retry
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.sample(2)
def test_exactly_the_entries_outside_the_gaps_are_found(
    tmp_path: Path, seed: int, has_list: bool, with_own_archive: bool
) -> None:
    """An archive that Steersman made inside the volume may cost the entries between two gaps."""
    rng = random.Random(seed)
    fill(tmp_path, rng, with_own_archive=with_own_archive)
    content, files = own_archive(tmp_path), listed_files(tmp_path) if has_list else []
    real = real_entries(content)
    for _ in range(CASES):
        damaged, gaps = with_gaps(content, rng, rng.randint(1, 4))
        survey = survivors.survey(damaged, gaps, files)
        for entry in survey.entries:
            assert real.get(entry.start) == (os.fsdecode(entry.name).rstrip("/"), entry.end), gaps
        found = {entry.start for entry in survey.entries if entry.is_intact}
        for start, (name, end) in real.items():
            if any(gap.start < end and start < gap.end for gap in gaps):
                assert start not in found, (name, gaps)
            elif start not in found:  # the first entry after a gap may seem to have lost an extended header
                is_in_doubt = with_own_archive and gaps[0].start < start < gaps[-1].start
                assert is_in_doubt or content[start + 156 : start + 157] != tarfile.XHDTYPE, (name, gaps)
                assert survey.blanks
        assert survey.blanks or len(survey.entries) == len(real)


def test_an_entry_that_has_lost_only_its_extended_header_is_not_returned_under_a_cut_name(tmp_path: Path) -> None:
    for name in ("a", "n" * 120, "z"):
        (tmp_path / name).write_text("rows")
    content = own_archive(tmp_path)
    start = next(start for start, (name, _) in real_entries(content).items() if "n" in name)
    for length in (512, 1024):
        damaged = content[:start] + bytes(length) + content[start + length :]
        survey = survivors.survey(damaged, [Gap(start, start + length)], [])
        assert [entry.name for entry in survey.entries] == [b"./", b"./a", b"./z"]
        assert survey.blanks == [(b"./a", b"./z")]


def test_a_copy_of_the_volume_at_the_end_of_its_archive_does_not_pass_for_the_volume(tmp_path: Path) -> None:
    for size in range(0, 10240, 1024):  # the two end markers together can look like one
        (tmp_path / "z.tar").unlink(missing_ok=True)
        (tmp_path / "a").write_bytes(bytes(size))
        (tmp_path / "rows").write_text("old")
        (tmp_path / "z.tar").write_bytes(own_archive(tmp_path))
        (tmp_path / "rows").write_text("new")
        content = own_archive(tmp_path)
        starts = {name: start for start, (name, _) in real_entries(content).items()}
        gap = Gap(starts["./rows"], starts["./z.tar"] + 2048)
        damaged = content[: gap.start] + bytes(gap.end - gap.start) + content[gap.end :]
        survey = survivors.survey(damaged, [gap], listed_files(tmp_path))
        assert [entry.name for entry in survey.entries] == [b"./", b"./a"]


def test_a_sparse_file_with_a_long_name_compares_equal_to_itself(tmp_path: Path) -> None:
    """tar puts its process ID into the name that `tarfile` reads."""
    with (tmp_path / ("n" * 120)).open("wb") as file:
        file.truncate(1 << 20)
    first, second = (list(comparison._files(io.BytesIO(own_archive(tmp_path)).read)) for _ in range(2))
    assert first == second


def test_an_intact_copy_of_the_volume_at_the_end_costs_nothing(tmp_path: Path) -> None:
    for size in range(0, 10240, 1024):
        (tmp_path / "z.tar").unlink(missing_ok=True)
        (tmp_path / "a").write_bytes(bytes(size))
        (tmp_path / "rows").write_text("old")
        (tmp_path / "z.tar").write_bytes(own_archive(tmp_path))
        content = own_archive(tmp_path)
        survey = survivors.survey(bytes(512) + content[512:], [Gap(0, 512)], [])
        assert [entry.name for entry in survey.entries] == [b"./a", b"./rows", b"./z.tar"]
