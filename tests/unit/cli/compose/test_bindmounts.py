"""What a container gets for a bind mount on machines, when `steer` runs on a node and when it runs elsewhere."""

import random
from pathlib import Path, PurePosixPath

import pytest

from steersman_cli.compose.conversion import _binds
from steersman_cli.compose.conversion._claims import Claims
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.conversion.origins import Current, HostPath, InPlace, LocalDirectory
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _site
from steersman_cli.compose.releases._states import Service
from steersman_common.wellknown import HOSTNAME
from tests.unit.cli.compose.conftest import one, template_of, unsafe_keys

ONE_NODE = {"a": {HOSTNAME: "a"}}
TWO_NODES = ONE_NODE | {"b": {HOSTNAME: "b"}}
ON_B = {"deploy": {"placement": {"constraints": ["node.hostname == b"]}}}
GLOBAL = {"deploy": {"mode": "global"}}


@pytest.fixture
def shop(tmp_path):
    (tmp_path / "shop").mkdir()
    return tmp_path / "shop"


def bind(source, target="/data", *, read_only=False):
    return {"type": "bind", "source": str(source), "target": target, "read_only": read_only, "bind": {}}


def converted(directory, services, *, after=None, relocated=(), nodes=TWO_NODES, inactive=None, **options):
    """Convert the project in `directory`. The cluster has the objects of the conversion `after`."""

    def full(definitions):
        wrapped = {name: {"volumes": each} if isinstance(each, list) else each for name, each in definitions.items()}
        return {name: {"image": "x", **service} for name, service in wrapped.items()}

    known = Claims("shop", claims_of(after) if after else ())
    known.relocated = set(relocated)
    if after and "current" not in options:
        options["current"] = _site.current({name: Service(each[-1], ()) for name, each in after.services.items()})
    project = Project(
        "shop", {"name": "shop", "services": full(services)}, (directory / "compose.yaml",), full(inactive or {})
    )
    return convert(project, local=False, nodes=nodes, known=known, **options)


def claims_of(conversion):
    return [document for document in conversion.shared if document["kind"] == "PersistentVolumeClaim"]


def place(conversion, service, path="/data"):
    """Return where a container's file is stored: a node's path, a path in an ordinary claim, or a copy."""
    spec = template_of(conversion, service)["spec"]
    mounts = [
        each for each in spec["containers"][0]["volumeMounts"] if PurePosixPath(path).is_relative_to(each["mountPath"])
    ]
    mount = max(mounts, key=lambda each: len(each["mountPath"]))
    below = PurePosixPath(mount.get("subPath", ""), PurePosixPath(path).relative_to(mount["mountPath"]))
    (volume,) = (each for each in spec["volumes"] if each["name"] == mount["name"])
    if "hostPath" in volume:
        return "node", volume["hostPath"]["path"] / below
    if "persistentVolumeClaim" not in volume:
        return "copy", below
    claim = volume["persistentVolumeClaim"]["claimName"]
    origin = conversion.origins.get(claim)
    return ("node", origin.path / below) if isinstance(origin, InPlace) else (claim, below)


def kind_of(conversion, service="app"):
    volume = template_of(conversion, service)["spec"]["volumes"][0]
    if "persistentVolumeClaim" in volume:
        return type(conversion.origins[volume["persistentVolumeClaim"]["claimName"]])
    return "hostPath" if "hostPath" in volume else "copy"


def tie_of(conversion, service="app"):
    return template_of(conversion, service)["spec"].get("nodeSelector", {}).get(HOSTNAME)


def warnings_of(conversion):
    return " ".join(finding.reason for finding in conversion.findings)


# --- the rule ---


@pytest.mark.parametrize("has_files", [False, True])
@pytest.mark.parametrize(
    ("source", "read_only", "on_node", "elsewhere", "tie"),
    [
        ("shop/data", False, InPlace, LocalDirectory, None),
        ("shop/conf", True, InPlace, "copy", None),
        ("media", False, InPlace, InPlace, None),
        ("media", True, "hostPath", "hostPath", "a"),
    ],
)
def test_only_the_place_and_the_mode_of_a_directory_decide(shop, has_files, source, read_only, on_node, elsewhere, tie):
    directory = shop.parent / source
    if has_files:
        directory.mkdir()
        (directory / "file").touch()
    for node, expected in (("a", on_node), (None, elsewhere)):
        conversion = converted(shop, {"app": [bind(directory, read_only=read_only)]}, node=node, nodes=ONE_NODE)
        assert (kind_of(conversion), tie_of(conversion)) == (expected, tie)
        assert not conversion.obstacles
        assert not unsafe_keys(conversion)


@pytest.mark.parametrize("source", ["/", "/proc/meminfo", "/run/dbus", "/lib/modules", "/var/log", "/dev/urandom"])
@pytest.mark.parametrize("node", ["a", None])
def test_a_system_path_is_a_host_path_of_any_node(source, node):
    conversion = converted(Path("/"), {"app": [bind(source)]}, node=node)
    assert (place(conversion, "app"), tie_of(conversion)) == (("node", PurePosixPath(source)), None)
    assert (claims_of(conversion), conversion.obstacles) == ([], {})


def test_the_project_is_its_git_work_tree(shop):
    (shop / ".git").mkdir()
    conversion = converted(shop / "deploy", {"app": [bind(shop / "data")]})
    assert kind_of(conversion) is LocalDirectory
    assert claims_of(conversion)[0]["metadata"]["annotations"][_binds.BIND_SOURCE] == "../data"


def test_a_project_that_is_entered_through_a_link_is_the_same_project(shop):
    link = shop.parent / "current"
    link.symlink_to(shop)
    assert kind_of(converted(shop, {"app": [bind(link / "data")]})) is LocalDirectory
    first = converted(shop, {"app": [bind(link / "data")]}, node="a")
    assert list(first.origins.values()) == [InPlace("a", str(link / "data"))]
    second = converted(shop, {"app": [bind(shop / "data")]}, node="a", after=first)
    assert (second.documents, second.findings) == (first.documents, ())


def test_a_file_that_cannot_be_copied_is_a_host_path_on_a_node_and_refused_elsewhere(shop):
    (shop / "geo.db").write_bytes(bytes(2**20 + 1))
    services = {"app": [bind(shop / "geo.db", read_only=True)]}
    on_node = converted(shop, services, node="a")
    assert (kind_of(on_node), tie_of(on_node)) == ("hostPath", "a")
    assert unsafe_keys(converted(shop, services)) == ["services.app.volumes"]


def test_a_file_in_a_directory_in_place_is_that_very_file(shop):
    (shop / "conf").mkdir()
    (shop / "conf/users").touch()
    services = {"app": [bind(shop / "conf/users", read_only=True)], "editor": [bind(shop / "conf")]}
    on_node = converted(shop, services, node="a")
    assert place(on_node, "app") == place(on_node, "editor", "/data/users")
    assert place(converted(shop, services, after=on_node), "app") == place(on_node, "app")
    assert "/data is a read-only copy" in warnings_of(converted(shop, services))


def test_a_link_out_of_a_directory_gets_a_claim_of_its_own(shop):
    (shop / "media").mkdir()
    (shop / "media/films").symlink_to(shop.parent)
    conversion = converted(shop, {"app": [bind(shop / "media")], "films": [bind(shop / "media/films")]}, node="a")
    assert len(claims_of(conversion)) == 2


def test_a_global_service_gets_each_nodes_own_directory(shop):
    services = {"app": {"volumes": [bind(shop / "data"), bind(shop / "conf", "/conf", read_only=True)], **GLOBAL}}
    conversion = converted(shop, services, node="a")
    written, read = (volume["hostPath"] for volume in template_of(conversion, "app")["spec"]["volumes"])
    assert (written, read) == ({"path": str(shop / "data")}, {"path": str(shop / "conf"), "type": "Directory"})
    assert tie_of(conversion) is None
    assert unsafe_keys(converted(shop, services)) == ["services.app.volumes"]


def test_a_disabled_profile_has_a_say_in_the_outermost_directory(shop):
    conversion = converted(shop, {"app": [bind(shop / "media/in")]}, inactive={"scan": [bind(shop / "media")]})
    assert list(conversion.origins.values()) == [LocalDirectory(shop / "media")]


# --- the node ---


@pytest.mark.parametrize("read_only", [False, True])
def test_from_elsewhere_a_path_of_one_of_several_nodes_needs_a_constraint(shop, read_only):
    volumes = [bind("/srv/films", read_only=read_only)]
    assert "node.hostname == NAME" in converted(shop, {"app": volumes}).obstacles["app"]
    placed = converted(shop, {"app": {"volumes": volumes, **ON_B}})
    assert not placed.obstacles
    assert [*placed.origins.values(), tie_of(placed)] == (["b"] if read_only else [InPlace("b", "/srv/films"), None])


def test_a_constraint_that_no_node_matches_is_reported_once(shop):
    placement = {"placement": {"constraints": ["node.labels.data == true"]}}
    services = {"app": {"volumes": [bind("/mnt/data"), bind("/mnt/logs", "/logs")], "deploy": placement}}
    assert converted(shop, services, node="a").obstacles["app"].count("no node matches its placement") == 1


def test_a_device_ties_its_service_like_a_path(shop):
    services = {"app": {"devices": [{"source": "/dev/dri"}]}}
    assert tie_of(converted(shop, services, node="b")) == "b"
    assert "/dev/dri" in converted(shop, services).obstacles["app"]


def test_a_service_that_may_not_run_where_its_directory_is_cannot_start(shop):
    conversion = converted(shop, {"app": {"volumes": [bind(shop / "data")], **ON_B}}, node="a")
    assert "are on node a, where the service may not run" in conversion.obstacles["app"]


def test_a_service_that_shares_a_claim_with_a_tied_one_is_tied_too(shop):
    services = {
        "app": [bind(shop / "data"), bind("/srv/films", "/films", read_only=True)],
        "worker": [bind(shop / "data")],
    }
    assert tie_of(converted(shop, services, nodes=ONE_NODE), "worker") == "a"


def test_a_tie_stays_when_steer_runs_on_another_node(shop):
    services = {"app": [bind("/srv/films", read_only=True)]}
    first = converted(shop, services, node="a")
    assert tie_of(converted(shop, services, node="b", after=first)) == "a"
    assert "app" in converted(shop, services, nodes={"b": TWO_NODES["b"]}, after=first).obstacles


# --- what a service mounts stays ---


def test_a_claim_of_an_earlier_version_stays_when_steer_runs_on_the_node(shop):
    services = {"app": [bind(shop / "data")]}
    first = converted(shop, services)
    assert claims_of(first)[0]["metadata"]["name"] == "bind-data-" + _binds.digest("bind:data")
    second = converted(shop, services, node="a", after=first)
    assert (place(second, "app"), second.origins) == (place(first, "app"), {})
    assert f"{shop / 'data'} is not in use" in warnings_of(second)


def test_nested_claims_are_not_merged(shop):
    first = converted(shop, {"fetcher": [bind(shop / "media/in")]})
    second = converted(shop, {"fetcher": [bind(shop / "media/in")], "library": [bind(shop / "media")]}, after=first)
    assert place(second, "fetcher") == place(first, "fetcher") != place(second, "library", "/data/in")
    assert "has a claim of its own" in warnings_of(second)


def test_a_host_path_of_an_earlier_version_wins_over_an_unused_claim(shop):
    (shop / "data").mkdir()
    services = {"app": [bind(shop / "data")]}
    path = str(shop / "data")
    current = {"app": Current({"/data": HostPath("bind-0", path, True)}, frozenset([path]), "a", str(shop))}
    for directory, node in ((shop, "a"), (shop.parent / "ci", None)):
        moved = {"app": [bind(directory / "data")]}
        conversion = converted(directory, moved, node=node, after=converted(shop, services), current=current)
        assert (place(conversion, "app"), tie_of(conversion)) == (("node", shop / "data"), "a")
        assert place(converted(directory, moved, node=node, after=conversion), "app") == ("node", shop / "data")
    assert kind_of(converted(shop, services, node="a", current=current)) is InPlace


def test_after_a_restore_the_directory_is_reported_as_unused(shop):
    services = {"app": [bind(shop / "data")]}
    first = converted(shop, services, node="a")
    (claim,) = first.origins
    second = converted(shop, services, node="a", after=first, relocated=[claim])
    assert (second.origins, second.sources["app"]) == ({}, {})
    assert claims_of(second) == claims_of(first)
    assert f"{shop / 'data'} on node a is no longer in use" in warnings_of(second)


def test_adding_ro_replaces_a_filled_claim_by_copies(shop):
    (shop / "nginx").mkdir()
    first = converted(shop, {"app": [bind(shop / "nginx")]})
    services = {"app": [bind(shop / "nginx", read_only=True)]}
    assert kind_of(converted(shop, services, after=first)) is LocalDirectory  # this checkout has nothing to copy
    (shop / "nginx/nginx.conf").write_text("events {}")
    assert list(one("ConfigMap", converted(shop, services, after=first))["data"].values()) == ["events {}"]


# --- generated projects ---

SEEDS = 60
SOURCES = ("a", "a/b", "a/b/c", "a/d", "ab", "e")


def generated(rng, directory):
    """Return three services, each with a source in the project or outside it."""
    services = {}
    for name in ("s1", "s2", "s3"):
        top = directory if rng.random() < 0.7 else Path("/srv/outside")
        services[name] = [bind(top / rng.choice(SOURCES), read_only=rng.random() < 0.3)]
    return services


@pytest.mark.release
@pytest.mark.parametrize("node", ["a", None])
def test_what_one_service_writes_every_service_that_mounts_it_sees(shop, node):
    for seed in range(SEEDS):
        services = generated(random.Random(seed), shop)
        conversion = converted(shop, services, node=node, nodes=ONE_NODE)
        for writer, (written,) in services.items():
            for reader, (read,) in services.items():
                inner = max(Path(written["source"]), Path(read["source"]))
                if not written["read_only"] and all(inner.is_relative_to(each["source"]) for each in (written, read)):
                    seen = place(conversion, reader, f"/data/{inner.relative_to(read['source'])}")
                    assert seen == place(conversion, writer, f"/data/{inner.relative_to(written['source'])}"), seed


@pytest.mark.release
def test_a_written_directory_never_changes_its_place(shop):
    checkout = shop.parent / "checkout"
    for seed in range(SEEDS):
        rng = random.Random(seed)
        before = generated(random.Random(seed), shop)
        first = converted(shop, before, node=rng.choice(["a", None]), nodes=ONE_NODE)
        directory = rng.choice([shop, checkout])
        after = generated(random.Random(seed), directory) | {"s3": generated(rng, directory)["s3"]}
        second = converted(directory, after, node=rng.choice(["a", "b", None]), after=first)
        for name in ("s1", "s2"):
            if not before[name][0]["read_only"]:
                assert place(second, name) == place(first, name), seed
