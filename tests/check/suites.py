"""The suites that `./check --list` shows. A test module joins one with `pytestmark = pytest.mark.suite(NAME)`."""

from __future__ import annotations

from dataclasses import dataclass, field

from tests.check.markers import on_demand
from tests.check.needs import NEW_PYTHON
from tests.check.parts import ROOT

DEFAULT = "./check"


@dataclass(frozen=True, slots=True)
class Suite:
    """The modules that are marked with this name, and further steps.

    Attributes:
        steps: paths of tests, which pytest runs, and shell commands.
        settings: environment variables without their prefix `STEERSMAN_`. The caller's values take precedence.
        needs: names from `needs.NEEDS`, in addition to those of the marked modules.
        duration: on two idle cores. Give only a measured figure, with "<" if the machine was busy.
        tool: a Python, and a requirement that is installed with it and put first on the PATH.
    """

    name: str
    about: str
    steps: tuple[str, ...] = ()
    settings: dict[str, str] = field(default_factory=dict)
    needs: tuple[str, ...] = ("root",)
    duration: str = "unknown"
    tool: tuple[str, str] | None = None

    def all_steps(self) -> tuple[str, ...]:
        return (*_marked(self.name), *self.steps)

    def all_needs(self) -> list[str]:
        marked = [need for step in self.all_steps() if step in on_demand() for need in on_demand()[step].needs]
        return list(dict.fromkeys([*self.needs, *marked]))


def is_test_path(step: str) -> bool:
    return step.startswith(("tests/", "examples/"))


def _marked(suite: str) -> list[str]:
    """Return the modules of a suite, except those that its script runs in a guest."""
    return [file for file, markers in on_demand().items() if markers.suite == suite and "guest" not in markers.needs]


_SCENARIOS = sorted(path.stem for path in ROOT.glob("tests/vm/scenarios/*.py") if path.stem != "vagrant")
_SITE = "tests/provisioning/test_site.py"
_UPGRADES = "python -u -m tests.provisioning.upgrades"
_DIFFERENTIAL = "python -u -m tests.differential"
_SUITES = (
    Suite("default", "Plain ./check: lint, and every module without a suite marker", (DEFAULT,), duration="25 min"),
    # Generated cases, of which the default suite runs a sample.
    Suite(
        "simulations",
        "Raft, the store, forecasts and undo with hundreds of seeds",
        ("scripts/sim --seeds 300", "tests/sim/simulation", "tests/sim/undo"),
        {"FORECASTS": "1000", "UNDO_HISTORIES": "500", "INTERRUPTIONS": "all"},
        needs=(),
        duration="<57 min",
    ),
    Suite(
        "fuzz",
        "Random requests, documents and parser inputs",
        ("tests/integration/fuzz",),
        {"FUZZ_REQUESTS": "3000", "FUZZ_EXAMPLES": "1000"},
        duration="<13 min",
    ),
    Suite(
        "interruptions",
        "Commands and the agent, interrupted at every step",
        (
            "tests/unit/node/host/test_isolation.py",
            "tests/integration/backup",
            "tests/integration/installer",
            "tests/integration/test_interrupted_ca_rotation.py",
            "tests/e2e/test_interrupted_move.py",
        ),
        {"INTERRUPTIONS": "all", "NODE_FAILURES": "all"},
        duration="<37 min",
    ),
    Suite(
        "data",
        "Generated histories of the commands that handle data",
        ("tests/e2e/test_data_histories.py",),
        {"DATA_STEPS": "1000"},
        duration="<38 min",
    ),
    Suite(
        "ageing",
        "A lab through suspends, clock jumps, reboots and renewals",
        ("tests/e2e/test_ageing.py",),
        {"AGEING": "200", "AGEING_SEED": "3", "AGEING_LIMIT": "60", "E2E_MEMBERS": "3"},
        duration="<45 min",
    ),
    Suite(
        "why",
        "steer why on faults and on healthy applications",
        ("scripts/score-why --healthy tests/e2e/diagnoses/changes/*.yaml",),
        duration="<62 min",
    ),
    Suite("faults", "Real members under injected faults", ("scripts/faults --minutes 60",), duration="60 min"),
    # Features in labs.
    Suite(
        "outages",
        "Applications while the cluster's components fail",
        ("scripts/outages --control 3 --minutes 10",),
        duration="<19 min",
    ),
    Suite("volumes", "Volumes while agents, nodes and disks fail", ("scripts/volume-faults",), duration="<9 min"),
    Suite("backup", "Schedules, S3, SFTP, and restores on new hosts", duration="<24 min"),
    Suite("migration", "steer migrate from a real Kubernetes", duration="<6 min"),
    Suite("postgres", "examples/postgres when its primary loses power", duration="<6 min"),
    Suite("certificates", "ACME with pebble, and CA rotation under load", duration="<11 min"),
    Suite("dashboard", "The dashboard in a browser, with axe-core", duration="<13 min"),
    Suite("monitoring", "Alerts and dashboards: healthy, with a dead node, and without quorum", duration="<8 min"),
    Suite(
        "monitoring-faults",
        "Alerts and dashboards during every fault",
        ("tests/e2e/test_monitoring_truth.py",),
        {"MONITORING_FAULTS": "all"},
        needs=("root", "prometheus3"),
        duration="<42 min",
    ),
    Suite("public-dashboards", "The queries of dotdc's and kubernetes-mixin's dashboards", duration="<4 min"),
    Suite("ipv6", "IPv6 and dual stack in namespaces, labs and playbooks", duration="<33 min"),
    # Other programs.
    Suite(
        "clients",
        "Every kubectl scenario in both versions, and the SDK's types",
        ("examples/controller/test_website.py", "tests/kubectl"),
        {"KUBECTL": "both"},
        duration="<28 min",
    ),
    Suite(
        "test-clusters",
        "The pytest plug-in with Helm, kopf and pytest-xdist",
        ("examples/testing/test_application.py",),
        needs=("helm4",),
        duration="<2 min",
    ),
    Suite(
        "etcd",
        "The store compared with etcd, and the lab tests on etcd",
        ("tests/integration/store/test_against_etcd.py", "./check e2e"),
        {"ETCD_SEEDS": "10", "E2E_STORE": "etcd"},
        duration="<19 min",
    ),
    Suite(
        "apiserver",
        "The same generated requests to Kubernetes and to a member",
        (f"{_DIFFERENTIAL}.serialization.compare", f"{_DIFFERENTIAL}.ipfamilies", f"{_DIFFERENTIAL} run"),
        {"DIFFERENTIAL_SEQUENCES": "1000"},
        needs=("root", "kube-apiserver", "helm4"),
    ),
    Suite("cel", "CEL's conformance tests, and those of Kubernetes' libraries", needs=(), duration="<1 min"),
    Suite("nginx", "Envoy compared with nginx for the same Ingresses", ("scripts/compare-nginx",), duration="<1 min"),
    Suite(
        "compose",
        "All samples, and a comparison with Docker Compose",
        ("tests/e2e/test_compose_samples.py", "scripts/compare-compose"),
        {"COMPOSE": "all"},
        duration="<31 min",
    ),
    *(
        Suite(
            name,
            f"Image builds with {name}",
            ("tests/e2e/test_images.py",),
            {"BUILDER": name},
            ("root", name),
            duration="<1 min",
        )
        for name in ("docker", "podman")
    ),
    Suite("grafana", "The dashboards against Grafana's schema", duration="<7 min"),
    # Installations on bare hosts, which are namespaces with their own systemd.
    Suite("cluster", "steer cluster init, join, upgrade and uninstall", duration="<57 min"),
    Suite("recovery", "steer cluster recover and restore", duration="<24 min"),
    Suite("host-networks", "Firewalls, network managers and new addresses"),
    Suite(
        "upgrade",
        "Upgrades from each release, rollbacks, and old backups",
        (_UPGRADES, f"{_UPGRADES} --ansible", "tests/e2e/test_released_data.py"),
        {"RELEASED": "1"},
        duration="<74 min",
    ),
    Suite(
        "ansible",
        "All playbooks with the oldest ansible-core",
        (_SITE, "tests/e2e/test_clients.py::test_ansibles_kubernetes_modules_work"),
        {"ANSIBLE": "all"},
        needs=("root", "python3.11"),
        duration="30 min",
        tool=("python3.11", "ansible-core==2.14.*"),
    ),
    Suite(
        "ansible-newest",
        "All playbooks with the newest ansible-core",
        (*_marked("ansible"), _SITE),
        needs=("root", "python3.13"),
        duration="30 min",
        tool=(NEW_PYTHON, "ansible-core"),
    ),
    Suite(
        "ansible-lint",
        "The playbooks' style",
        ("cd ansible && ansible-lint --offline",),
        needs=(),
        tool=("python", "ansible-lint"),
        duration="<2 min",
    ),
    Suite("install", "Each installation method of the Python package", ("scripts/check-install",), duration="<11 min"),
    Suite("fresh", "./quickstart and ./check on a minimal Debian 12", ("scripts/check-fresh",), duration="<42 min"),
    # Virtual machines. The scripts install QEMU.
    Suite(
        "kernel", "IPVS, WireGuard, quotas, NFS, SELinux and power cuts", ("scripts/check-kernel",), duration="<43 min"
    ),
    Suite(
        "host",
        "Every scenario of the reference host",
        tuple(f"scripts/check-host {name}" for name in _SCENARIOS),
        duration="<127 min",
    ),
    Suite(
        "vm",
        "The Vagrantfile, and a real vagrant up",
        ("scripts/check-host vagrant", "tests/vm/test_vagrantfile.py"),
        duration="<72 min",
    ),
)
SUITES = {suite.name: suite for suite in _SUITES}
