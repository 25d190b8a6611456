"""What `up` copies and refuses, given the nodes' answers, and how it reads a local directory."""

import io
import json
import os
import random
import shutil
import tarfile
from pathlib import Path
from unittest.mock import AsyncMock
from urllib.parse import parse_qs

import pytest

from steersman.errors import ApiError
from steersman.types import Node
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.conversion.origins import InPlace, NamedVolume, Site
from steersman_cli.compose.intake import _asking, _localfiles, _needs, _verdict
from steersman_cli.compose.intake._needs import Need, Needs
from steersman_cli.compose.loading.project import Project
from steersman_common.volumes.hostdata import (
    AnonymousVolume,
    Copy,
    DirectoryFacts,
    Findings,
    NodeFacts,
    Silence,
    Survey,
    VolumeFacts,
    Writer,
)
from steersman_node.volumes.records.inventory import unreadable_directories

POSTGRES = frozenset(("postgres:17",))
VOLUME = Need("data", NamedVolume("shop_data"), is_new=True, images=POSTGRES)
COPY = Copy("a", "shop_data", "shop", "data", "old")


def decide(need, findings, *, here=None, live_copies=(), new_services=()):
    needs = Needs("shop", "shop", Path("/srv/shop"), Site(node=here), (need,), new_services)
    return _verdict.decide(needs, findings, live_copies)


def having(**facts):
    return NodeFacts({"shop_data": VolumeFacts("/docker", **{"has_files": True, **facts})})


def test_a_new_claim_never_starts_empty_unless_all_nodes_rule_out_new_data():
    for seed in range(500):
        chance = random.Random(seed)
        nodes, silent, copies = {}, {}, []
        for name in "abc":
            if chance.random() < 0.2:
                silent[name] = Silence("down", may_have_data=chance.random() < 0.5)
            elif chance.random() < 0.5:
                nodes[name] = NodeFacts()
            else:
                nodes[name] = having(
                    has_files=chance.random() < 0.7,
                    obstacle=chance.choice([None, None, "rootless"]),
                    fingerprint=chance.choice(["old", "new"]),
                )
                if chance.random() < 0.3:
                    copies.append(Copy(name, "shop_data", "shop", "data", "old"))
        findings = Findings(nodes=nodes, silent=silent, copies=tuple(copies))
        verdict = decide(VOLUME, findings, here=chance.choice([None, *nodes]))
        with_files = [name for name, facts in nodes.items() if facts.volumes and facts.volumes["shop_data"].has_files]
        was_copied = any(findings.is_used_up(copy.node, "shop_data", "shop") for copy in copies)
        gets_files = bool(set(verdict.holders.get("data", ())) & set(with_files))
        may_exist = bool(with_files) or any(silence.may_have_data for silence in silent.values())
        assert verdict.problems or gets_files or was_copied or not may_exist, (seed, findings)


def test_the_node_that_steer_runs_on_decides_between_several_volumes():
    findings = Findings(nodes={"a": having(), "b": having()}, silent={"c": Silence("down")})
    assert decide(VOLUME, findings, here="b") == _verdict.Verdict(holders={"data": ["b"]})
    assert "c cannot be asked" in decide(VOLUME, findings).problems[0]


@pytest.mark.parametrize(("fingerprint", "holders"), [("old", {}), ("new", {"data": ["a"]})])
def test_a_deleted_claim_is_filled_again_only_if_docker_has_written_since(fingerprint, holders):
    verdict = decide(VOLUME, Findings(nodes={"a": having(fingerprint=fingerprint)}, copies=(COPY,)))
    assert (verdict.holders, verdict.problems) == (holders, [])


@pytest.mark.parametrize(("fingerprint", "refusals"), [("old", 0), ("new", 1)])
def test_a_claim_that_dockers_volume_has_overtaken_is_refused(fingerprint, refusals):
    existing = Need("data", VOLUME.origin, is_new=False)
    findings = Findings(nodes={"a": having(fingerprint=fingerprint)}, silent={"b": Silence("down")}, copies=(COPY,))
    assert len(decide(existing, findings).problems) == refusals


def test_a_volume_that_another_namespace_uses_is_not_split_in_two():
    other = Copy("a", "shop_data", "blog", "uploads", "old")
    assert "-n blog" in decide(VOLUME, Findings(nodes={"a": having()}), live_copies=[other]).problems[0]


def test_a_limited_user_is_refused_only_if_there_may_be_data():
    assert not decide(VOLUME, Findings(is_administrator=False)).problems
    assert decide(VOLUME, Findings(is_administrator=False, withheld_volumes=("shop_data",))).problems
    assert decide(VOLUME, Findings(is_administrator=False, is_incomplete=True)).problems


@pytest.mark.parametrize(
    ("path", "writer", "at_first_use", "later"),
    [
        ("/srv/shop/db", Writer("db", project="shop"), True, True),
        ("/srv/shop/db", Writer("db", project="shop", is_running=False), True, True),
        ("/data", Writer("db", project="renamed", project_directory="/srv/shop"), True, True),
        ("/data", Writer("db", project="copy", image="docker.io/library/postgres:16"), True, True),
        ("/data", Writer(process="7 (postgres)"), True, False),
        ("/srv/shop/db", Writer("sync", project="other", image="syncthing"), True, False),
        ("/media", Writer("sonarr", project="other", image="sonarr"), False, False),
        ("/srv/shop/db", Writer("backup", image="duplicati", is_above=True), False, False),
        ("/data", Writer("sync", image="syncthing", is_running=False), False, False),
    ],
)
def test_which_containers_keep_a_service_off_its_directory(path, writer, at_first_use, later):
    findings = Findings(nodes={"a": NodeFacts(directories={path: DirectoryFacts(True, writers=(writer,))})})
    for is_new, is_refused in ((True, at_first_use), (False, later)):
        assert bool(decide(Need("db", InPlace("a", path), is_new, images=POSTGRES), findings).problems) == is_refused
    assert not decide(Need("db", InPlace("a", path), is_new=True, images=None), findings).problems


@pytest.mark.parametrize(("name", "refusals"), [("shop_data", 1), ("f" * 64, 0)])
def test_an_anonymous_volume_with_files_is_refused_until_the_file_names_it(name, refusals):
    facts = NodeFacts(anonymous=(AnonymousVolume("f" * 64, "shop-db-1", "db", "/data"),))
    need = Need("data", NamedVolume(name), is_new=True)
    assert len(decide(need, Findings(nodes={"a": facts}), new_services=("db",)).problems) == refusals


@pytest.mark.parametrize(
    ("claims", "running", "asks"), [({}, [], True), ({"data": {}}, [], True), ({"data": {}}, ["db"], False)]
)
def test_the_nodes_are_not_asked_about_a_claim_that_a_service_runs_on(claims, running, asks):
    service = {"image": "x", "volumes": [{"type": "volume", "source": "data", "target": "/data"}]}
    project = Project("shop", {"name": "shop", "services": {"db": service}, "volumes": {"data": {}}}, ())
    needs = _needs.needs_of(project, convert(project, local=False), claims, (), ["db"], running, ())
    assert (_verdict.survey_for(needs) is not None) == asks


@pytest.mark.parametrize(("has_docker", "silent"), [(True, ["a"]), (False, [])])
async def test_a_cluster_without_the_survey_is_unknown_only_where_docker_is(has_docker, silent, tmp_path, monkeypatch):
    async def page(_client, _node, _path, query):
        return 200, json.dumps({"unreadable": unreadable_directories(tmp_path, parse_qs(query)["parent"])})

    monkeypatch.setattr(_asking, "_DOCKER_FILES", (str(tmp_path / "dockerd"),))
    monkeypatch.setattr(_asking.nodepages, "read", page)
    if has_docker:
        (tmp_path / "dockerd").touch()
    client = AsyncMock()
    client.transport.unary.side_effect = ApiError("MethodNotAllowed", "unknown method")
    client.list.return_value = [Node.from_dict({"metadata": {"name": "a"}})]
    assert list((await _asking.ask(client, Survey("shop", "shop", ("shop_data",)))).silent) == silent


@pytest.fixture
def directory(tmp_path):
    (tmp_path / "data/db").mkdir(parents=True, mode=0o750)
    (tmp_path / "data/db/rows").write_bytes(b"r" * (_localfiles.CHUNK + 1))
    (tmp_path / "data/db/rows").chmod(0o640)
    (tmp_path / "data/hard").hardlink_to(tmp_path / "data/db/rows")
    (tmp_path / "data/soft").symlink_to("/etc/passwd")
    return tmp_path / "data"


def test_a_local_archive_keeps_owners_modes_and_links(directory):
    with tarfile.open(fileobj=io.BytesIO(b"".join(_localfiles.archive(directory)))) as archive:
        assert archive.getnames() == [".", "./db", "./db/rows", "./hard", "./soft"]
        rows = archive.getmember("./db/rows")
        assert (rows.uid, rows.uname, rows.mode) == (os.getuid(), "", 0o640)
        assert archive.extractfile(rows).read() == (directory / "db/rows").read_bytes()
        assert archive.getmember("./hard").islnk()
        assert archive.getmember("./soft").linkname == "/etc/passwd"


def test_a_local_archive_fails_if_a_file_appears_meanwhile(directory):
    chunks = _localfiles.archive(directory)
    next(chunks)
    (directory / "db/new").touch()
    with pytest.raises(OSError, match="changed during the copy"):
        list(chunks)


def test_a_local_fingerprint_is_the_same_in_another_checkout_until_a_file_changes(directory, tmp_path):
    checkout = shutil.copytree(directory, tmp_path / "checkout", symlinks=True, copy_function=shutil.copy)
    assert _localfiles.fingerprint(checkout) == _localfiles.fingerprint(directory)
    (checkout / "db/rows").write_bytes(b"x" * (_localfiles.CHUNK + 1))
    assert _localfiles.fingerprint(checkout) != _localfiles.fingerprint(directory)
