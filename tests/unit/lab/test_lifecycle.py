"""`steer cluster create|list|describe|resize|delete`: clusters of virtual machines, with a `vagrant` that only keeps a
list of machines; misuse.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner, Result

from steersman import config
from steersman.config import ClusterConfig
from steersman_cli.main import steer
from steersman_lab import cluster
from steersman_lab.lifecycle import clusters, vagrant
from steersman_lab.lifecycle.vagrant import VagrantProvider
from steersman_lab.topology import LabError, Topology

# Machines are files; `up` leaves what Ansible would, and fails as long as there is a file `broken`.
VAGRANT = """#!{python} -IS
import os, pathlib, re, signal, sys, time
here = pathlib.Path.cwd()
verb, *rest = sys.argv[1:]
settings = dict(re.findall(r"^(\\w+): (.+)$", (here / "lab.yaml").read_text(), re.M))
names = [f"{{role}}-{{n + 1}}" for role, key in (("control", "control"), ("node", "nodes")) for n in range(int(settings[key]))]
machine = lambda name: here / f"machine-{{name}}"
if verb == "halt" or "--no-provision" in rest:
    machine(rest[0]).write_text("shutoff" if verb == "halt" else "")
    with (here / "order").open("a") as order:
        print(verb, rest[0], file=order)
elif verb == "up":
    assert "--provision" in rest
    signal.signal(signal.SIGINT, lambda *_: ((here / "cleaned").touch(), sys.exit(1)))
    (here / "playbook").write_text(os.environ.get("STEERSMAN_PLAYBOOK", ""))
    for name in names:
        print(f"==> {{name}}: Machine booted and ready!", flush=True)
        machine(name).touch()
    while (here.parents[1] / "slow").exists():
        time.sleep(0.05)
    if (here.parents[1] / "broken").exists():
        sys.exit("the playbook failed on node-1")
    for file in ("ca.crt", "admin.crt", "admin.key"):
        (here.parent / file).write_text(file)
    cluster = "members: ['192.168.56.11:7443'], ca: ca.crt, certificate: admin.crt, key: admin.key"
    (here.parent / "config.yaml").write_text("clusters: {{" + settings["cluster"] + ": {{" + cluster + "}}}}")
elif verb == "status":
    for name in names:
        state = (machine(name).read_text() or "running") if machine(name).exists() else "not_created"
        print(f"1,{{name}},provider-name,libvirt\\n1,{{name}},state,{{state}}")
elif verb == "destroy":
    assert "--force" in rest
    for name in names:
        if name in rest or rest == ["--force"]:
            machine(name).unlink(missing_ok=True)
"""


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A machine with Vagrant and without clusters."""
    tool = tmp_path / "bin" / "vagrant"
    tool.parent.mkdir()
    tool.write_text(VAGRANT.format(python=sys.executable))
    tool.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tool.parent}:{os.environ['PATH']}")
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("STEERSMAN_CONFIG", str(tmp_path / "config.yaml"))
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "kubeconfig"))
    monkeypatch.setattr(cluster, "STATE_ROOT", tmp_path / "labs")
    return tmp_path


def ignore(_: str) -> None:
    pass


def run(*words: str, answer: str = "") -> Result:
    return CliRunner().invoke(steer, ["cluster", *words], input=answer)


@pytest.mark.parametrize(
    ("mirrors", "network"), [("", "192.168.62.0/24"), ("docker.io=http://192.168.56.1:5000", "192.168.56.0/24")]
)
def test_a_new_cluster_avoids_virtualboxs_dhcp_range_unless_its_mirror_is_there(
    home: Path, monkeypatch: pytest.MonkeyPatch, mirrors: str, network: str
) -> None:
    monkeypatch.setenv("STEERSMAN_REGISTRY_MIRRORS", mirrors)
    clusters.create("first", "vagrant", 1, 1, ignore)
    assert yaml.safe_load((home / ".steersman/clusters/first/vagrant/lab.yaml").read_text())["network"] == network


def test_a_cluster_of_machines_comes_grows_shrinks_and_goes(home: Path) -> None:
    provider = VagrantProvider()
    progress: list[str] = []
    clusters.create("first", "vagrant", 1, 2, progress.append)
    clusters.create("second", "vagrant", 3, 1, ignore)
    assert any("Machine booted" in line for line in progress)
    assert clusters.names() == {"first": "vagrant", "second": "vagrant"}
    folders = [home / ".steersman" / "clusters" / name / "vagrant" for name in clusters.names()]
    assert len({yaml.safe_load((folder / "lab.yaml").read_text())["network"] for folder in folders}) == 2
    assert config.load().name == "second"
    assert config.load(cluster="first").ca.read_text() == "ca.crt"
    assert yaml.safe_load((home / "kubeconfig").read_text())["current-context"] == "second"

    provider.add_nodes("first", 1, ignore)
    assert (folders[0] / "playbook").read_text() == "ansible/join-node.yml"
    assert provider.hosts("first") == dict.fromkeys(("control-1", "node-1", "node-2", "node-3"), "running")
    provider.remove_node("first", "node-3", ignore)
    assert provider.hosts("first") == dict.fromkeys(("control-1", "node-1", "node-2"), "running")

    result = run("delete", "second", answer="n\n")
    assert result.exit_code == 1
    assert "[second] in [vagrant]" in result.output
    assert run("delete", "second", answer="\n").exit_code == 1
    assert "nothing was changed" in run("resize", "first", "--num-nodes=1", "--delete-volumes", answer="\n").output
    assert "second" in clusters.names()
    assert run("delete", "second", answer="Y\n").exit_code == 0
    assert run("delete", "--yes", "first").exit_code == 0
    assert clusters.names() == {}
    assert not any(folder.parent.exists() for folder in folders)
    kept = yaml.safe_load((home / "kubeconfig").read_text())
    assert (kept["clusters"], kept["users"], kept["contexts"], kept["current-context"]) == ([], [], [], "")


def test_members_stop_before_nodes_and_start_after_them(home: Path) -> None:
    provider = VagrantProvider()
    clusters.create("vms", "vagrant", 1, 1, ignore)
    assert run("stop", "vms").exit_code == 0
    assert provider.is_stopped("vms")
    assert "steer cluster start vms" in run("resize", "vms", "--num-nodes", "2", "--yes").output
    provider.start("vms", ignore)
    assert not provider.is_stopped("vms")
    order = (home / ".steersman" / "clusters" / "vms" / "vagrant" / "order").read_text().splitlines()
    assert order == ["halt control-1", "halt node-1", "up node-1", "up control-1"]


def test_a_lab_that_only_another_configuration_knows_is_reached_all_the_same(home: Path) -> None:
    lab = Topology("theirs", 1, 1, 17443, 16443)
    (cluster.STATE_ROOT / "theirs").mkdir(parents=True)
    (cluster.STATE_ROOT / "theirs" / "lab.json").write_text(json.dumps(lab.to_dict()))
    assert clusters.names() == {"theirs": "netns"}
    assert clusters.access("theirs", "netns").members == ("127.0.0.1:17443",)
    with pytest.raises(config.ConfigError, match="has no cluster 'nobodys'"):
        clusters.access("nobodys", "netns")


def test_what_was_made_in_part_is_finished_by_the_same_command_or_cleared_up(home: Path) -> None:
    broken = home / ".steersman" / "clusters" / "broken"
    broken.parent.mkdir(parents=True)
    broken.touch()
    failed = run("create", "vms", "--provider", "vagrant", "--num-nodes", "1")
    assert failed.exit_code == 1
    assert "the playbook failed on node-1" in failed.output
    assert "steer cluster delete vms" in failed.output
    assert "vms" not in config.read(home / "config.yaml")["clusters"]
    with pytest.raises(LabError, match="partly created with 1 members and 1 nodes"):
        clusters.create("vms", "vagrant", 3, 1, ignore)
    broken.unlink()
    clusters.create("vms", "vagrant", 1, 1, ignore)
    assert config.load().name == "vms"
    clusters.delete("vms", ignore)


def test_who_interrupts_it_hears_how_to_go_on_once_vagrant_has_cleaned_up(home: Path) -> None:
    slow = home / ".steersman" / "clusters" / "slow"
    slow.parent.mkdir(parents=True)
    slow.touch()
    steer_ = Path(sys.executable).with_name("steer")
    command = [steer_, "cluster", "create", "vms", "--provider", "vagrant", "--num-nodes", "1"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr is not None
        next(line for line in process.stderr if "node-1: Machine booted" in line)
        process.terminate()
        stderr = process.stderr.read()
    assert process.returncode == 1
    assert (slow.parent / "vms" / "vagrant" / "cleaned").exists()
    assert "Repeat the command to continue" in stderr
    slow.unlink()
    clusters.create("vms", "vagrant", 1, 1, ignore)


def test_without_vagrant_nothing_is_begun(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(home))
    refused = run("create", "vms", "--provider", "vagrant")
    assert refused.exit_code == 1
    assert "packages vagrant and vagrant-libvirt" in refused.output
    assert not (home / ".steersman").exists()


def test_the_projects_vagrantfile_takes_the_settings_that_are_written_for_it() -> None:
    text = (vagrant.PROJECT / "Vagrantfile").read_text()
    assert 'ENV.fetch("STEERSMAN_LAB"' in text
    assert all(f'"{setting}" =>' in text for setting in vagrant.OWN_SETTINGS)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("create", "Bad_Name"), "lower-case letters, digits and hyphens"),
        (("create", "own"), "the cluster own already exists"),
        (("create", "new", "--provider", "cloud"), "use netns or vagrant"),
        (("create", "new", "--num-nodes", "0"), "at least one node"),
        (("create", "new"), "this command needs root, because a lab"),
        (("resize", "other", "--num-nodes", "2"), "cluster 'other' not found; known clusters: own"),
        (("resize", "own", "--num-nodes", "0"), "run `steer cluster delete own`"),
        (("delete", "other"), "cluster 'other' not found"),
        (("delete", "--yes", "own"), "cannot manage its hosts"),
        (("describe", "other"), "cluster 'other' not found"),
    ],
)
def test_misuse_is_reported_in_a_sentence(
    home: Path, monkeypatch: pytest.MonkeyPatch, words: tuple[str, ...], message: str
) -> None:
    config.save(ClusterConfig("own", ("192.0.2.1:7443",), home / "ca", home / "crt", home / "key"))
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    result = run(*words)
    assert result.exit_code == 1
    assert message in result.output
    assert list(config.read(home / "config.yaml")["clusters"]) == ["own"]


def test_a_script_that_does_not_say_yes_changes_nothing(home: Path) -> None:
    clusters.create("vms", "vagrant", 1, 1, ignore)
    refused = subprocess.run(
        [Path(sys.executable).with_name("steer"), "cluster", "delete", "vms"],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    assert refused.returncode == 1
    assert "--yes" in refused.stderr
    assert "vms" in clusters.names()
