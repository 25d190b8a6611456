"""`steer backup files` and `fetch`, with a real repository and no cluster."""

from __future__ import annotations

import io
import json
import subprocess
import tarfile
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from steersman_cli.main import steer as steer_command
from steersman_node.volumes.transfer import changes
from steersman_storage.backup.contents import catalog
from steersman_storage.backup.repository.restic import Restic
from tests.integration.backup.layered import Volume, describe
from tests.integration.backup.manifests import OBJECTS, PROGRESS, manifest_of
from tests.integration.volumes.transfers import TransferHost
from tests.support.resticdamage import Repository, damage

FIRST = r"""mkdir -p mail/inbox mail/sent mailbox empty; echo letter >mail/inbox/1; echo box >mailbox/1; echo 1 >log
ln mail/inbox/1 mail/sent/1; ln mail/inbox/1 mail/sent/2; ln -s inbox/1 mail/last; echo odd >$'mail/\xff\e\n'
truncate -s 50M mail/höles; echo end >>mail/höles; echo gone >mail/deleted; chmod 550 mail/inbox"""
SECOND = "rm mail/deleted; echo 2 >>log; echo new >mail/new"


def steer(restic: Restic, *arguments: object, claim: str = "shop/data-1") -> Result:
    flags = ["--claim", claim, "--repo", restic.repository, "--restic-flag=--no-cache"]
    return CliRunner(catch_exceptions=False).invoke(steer_command, ["backup", *map(str, arguments), *flags])


def contents(root: Path) -> dict[str, object]:
    """Return each path's mode, time in seconds, contents and first name."""
    return {path: (facts[0], facts[2] // 10**9, *facts[4:6]) for path, facts in describe(root).items()}


@pytest.fixture
async def volume(host: TransferHost, restic: Restic, request: pytest.FixtureRequest, monkeypatch) -> Volume:
    if getattr(request, "param", 2) == 1:
        monkeypatch.setattr(changes, "FILE_SYSTEMS", ())
    volume = Volume(host, restic, watched=True)
    for script in (FIRST, SECOND):
        volume.shell(script)
        volume.settle()
        await volume.back_up_and_record()
    return volume


def save_archive(restic: Restic, *entries: tuple[str, bytes, str]) -> None:
    """Save a volume whose archive has these names, types and link targets."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for name, kind, target in entries:
            entry = tarfile.TarInfo(name)
            entry.type, entry.linkname, entry.mode, entry.size = kind, target, 0o4755, 3 * (kind == tarfile.REGTYPE)
            tar.addfile(entry, io.BytesIO(b"new"))
    manifest = manifest_of(1)
    with catalog.writing(restic, manifest, "pvc-1.tar", PROGRESS) as writer:
        writer.write(archive.getvalue())
    manifest.volumes.append(catalog.SavedVolume("pvc-1", "shop/data-1", "node-1", writer.part))
    catalog.finish(restic, manifest, {catalog.OBJECTS: OBJECTS}, PROGRESS)


@pytest.mark.parametrize("volume", [2, 1], indirect=True)
@pytest.mark.sample(1)
def test_a_directory_is_listed_and_fetched_as_it_was(volume: Volume, tmp_path: Path) -> None:
    listed = json.loads(steer(volume.restic, "files", "-o", "json").stdout)["files"]
    paths = {path.replace("\udcff", r"\xff") for path in describe(volume.path)}
    assert sorted(file["path"] for file in listed) == sorted(paths - {"."})
    assert {"path": "mail/last", "type": "symlink", "target": "inbox/1"} in listed
    result = steer(volume.restic, "fetch", "--path", "/mail/", "--to", tmp_path / "out", claim="data-1")
    assert result.exit_code == 0, result.output
    assert [path.name for path in (tmp_path / "out").iterdir()] == ["mail"]
    assert contents(tmp_path / "out/mail") == contents(volume.path / "mail")
    assert (tmp_path / "out/mail/höles").stat().st_blocks < 100


@pytest.mark.release
async def test_a_copy_in_steps_is_listed_and_fetched_as_it_was(
    host: TransferHost, restic: Restic, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    volume = Volume(host, restic, watched=True)
    volume.uses_steps = True
    volume.shell("mkdir a z; for n in $(seq 12); do head -c 100000 /dev/urandom >a/$n; done; ln a/1 z/same")
    volume.settle()
    spare = host.room.spare(host.parent)._replace(size=500_000)
    monkeypatch.setattr(host.room, "spare", lambda _: spare)
    await volume.back_up()
    assert len(volume.stored_layers()) > 2
    listed = json.loads(steer(restic, "files", "-o", "json").stdout)["files"]
    assert sorted(file["path"] for file in listed) == sorted(set(describe(volume.path)) - {"."})
    for directory in ("a", "z"):
        assert steer(restic, "fetch", "--path", directory, "--to", tmp_path / "out").exit_code == 0
        assert contents(tmp_path / "out" / directory) == contents(volume.path / directory)


@pytest.mark.release
def test_a_listing_escapes_control_characters(volume: Volume) -> None:
    lines = steer(volume.restic, "files", "--path", "mail").stdout.splitlines()
    assert "mail/sent/" in lines
    assert all(line.startswith("mail/") and "\x1b" not in line for line in lines), lines


@pytest.mark.release
@pytest.mark.parametrize("volume", [2, 1], indirect=True)
def test_hard_links_get_their_contents_from_outside_the_path(volume: Volume, tmp_path: Path) -> None:
    for path in ("mail/sent", "mail/sent/2"):
        assert steer(volume.restic, "fetch", "--path", path, "--to", tmp_path / "out").exit_code == 0
    assert contents(tmp_path / "out/sent") == contents(volume.path / "mail/sent")
    assert (tmp_path / "out/2").read_text() == "letter\n"


@pytest.mark.release
def test_only_the_layer_of_a_file_is_read(volume: Volume, tmp_path: Path) -> None:
    _, own = volume.stored_layers().values()
    damage(Repository(volume.restic.repository).pieces(own)[0])
    assert steer(volume.restic, "fetch", "--path", "mailbox/1", "--to", tmp_path / "out").exit_code == 0
    assert (tmp_path / "out/1").read_text() == "box\n"
    listing = steer(volume.restic, "files")
    assert (listing.exit_code, "mailbox/1" in listing.stdout, "incomplete" in listing.output) == (1, True, True)
    first = next(iter(volume.expected))
    assert steer(volume.restic, "fetch", first, "--path", "mail/deleted", "--to", tmp_path / "out").exit_code == 0


@pytest.mark.release
def test_a_damaged_directory_is_fetched_only_with_salvage(volume: Volume, tmp_path: Path) -> None:
    damage(Repository(volume.restic.repository).pieces(next(iter(volume.stored_layers().values())))[0])
    arguments = ("fetch", "--path", "mail", "--to", tmp_path / "out")
    refused = steer(volume.restic, *arguments)
    assert (refused.exit_code, "--salvage" in refused.output, list((tmp_path / "out").iterdir())) == (1, True, [])
    result = steer(volume.restic, *arguments, "--salvage", "-o", "json")
    missing = {loss["path"] for loss in json.loads(result.stdout)["missing"]}
    assert (result.exit_code, "mail/sent/1" in missing, "mailbox/1" in missing) == (1, True, False)
    assert (tmp_path / "out/mail/new").read_text() == "new\n"
    assert steer(volume.restic, "fetch", "--path", "log", "--to", tmp_path / "out", "--salvage").exit_code == 0


@pytest.mark.release
def test_a_read_only_repository_is_salvaged_without_waiting_for_a_write(volume: Volume, tmp_path: Path) -> None:
    repository = volume.restic.repository
    damage(Repository(repository).pieces(next(iter(volume.stored_layers().values())))[0])
    subprocess.run(["mount", "--bind", "-o", "ro", repository, repository], check=True)
    result = steer(volume.restic, "fetch", "--path", "mail", "--to", tmp_path / "out", "--salvage")  # `host` unmounts
    assert ("is read-only" in result.stderr, "retrying" in result.stderr) == (True, False)
    assert (tmp_path / "out/mail/new").read_text() == "new\n"


@pytest.mark.release
def test_local_files_are_replaced_only_when_asked(volume: Volume, tmp_path: Path) -> None:
    (sent := tmp_path / "out/mail/sent").mkdir(parents=True, mode=0o711)
    (sent / "2").write_text("mine")
    (sent / "other").write_text("mine")
    before = contents(tmp_path / "out/mail")
    arguments = ("fetch", "--path", "mail", "--to", tmp_path / "out")
    refused = steer(volume.restic, *arguments)
    assert (refused.exit_code, "--overwrite" in refused.output, contents(tmp_path / "out/mail")) == (1, True, before)
    for _ in range(2):
        assert steer(volume.restic, *arguments, "--overwrite").exit_code == 0
    assert [(sent / name).read_text() for name in ("1", "2", "other")] == ["letter\n", "letter\n", "mine"]
    assert ((sent / "1").samefile(sent / "2"), sent.stat().st_mode & 0o777) == (True, 0o711)


@pytest.mark.release
@pytest.mark.parametrize(("path", "claim"), [("data/log", "data-1"), ("../log", "data-1"), ("log", "other/data-1")])
def test_a_wrong_path_or_claim_fails(volume: Volume, tmp_path: Path, path: str, claim: str) -> None:
    assert steer(volume.restic, "files", "--path", path, claim=claim).exit_code == 1
    assert steer(volume.restic, "fetch", "--path", path, "--to", tmp_path / "out", claim=claim).exit_code == 1
    assert not list(tmp_path.glob("out/*"))


def test_no_stored_name_or_link_leads_outside_the_target(restic: Restic, tmp_path: Path) -> None:
    (outside := tmp_path / "outside").mkdir()
    (outside / "secret").write_text("old")
    (target := tmp_path / "out").mkdir()
    (target / "local").symlink_to(outside)
    save_archive(
        restic,
        ("./../outside/secret", tarfile.REGTYPE, ""),
        (f"{outside}/secret", tarfile.REGTYPE, ""),
        ("./absolute", tarfile.SYMTYPE, str(outside)),
        ("./here", tarfile.SYMTYPE, "."),
        ("./up", tarfile.SYMTYPE, "here/.."),
        ("./hard", tarfile.LNKTYPE, "../outside/secret"),
        ("./hard-to-link", tarfile.LNKTYPE, "./absolute"),
        ("./null", tarfile.CHRTYPE, ""),
        ("./local/secret", tarfile.REGTYPE, ""),
    )
    before = describe(outside)
    assert steer(restic, "fetch", "--path", ".", "--to", target, "--overwrite").exit_code == 1
    assert describe(outside) == before
    assert set(describe(target)) == {".", "here", "local", "local/secret"}
    assert (target / "local/secret").stat().st_mode & 0o7777 == 0o755


@pytest.mark.release
def test_no_file_is_written_through_a_stored_link(restic: Restic, tmp_path: Path) -> None:
    (outside := tmp_path / "outside").mkdir()
    save_archive(restic, ("./trap", tarfile.SYMTYPE, str(outside)), ("./trap/file", tarfile.REGTYPE, ""))
    assert steer(restic, "fetch", "--path", ".", "--to", tmp_path / "out").exit_code == 1
    assert not list(outside.iterdir())
