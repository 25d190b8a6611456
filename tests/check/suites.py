"""The suites of `./check --all` and of `./check soak`. A module joins one with `pytestmark = pytest.mark.suite(NAME)`."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Final

from tests.check.markers import on_demand
from tests.check.needs import ARM64_PACKAGES, GUEST_PACKAGES, NEW_PYTHON
from tests.check.parts import ROOT

DEFAULT: Final = "default"
SEED: Final = "{seed}"  # in a step or a setting, this stands for the seed of the run


class Tier(Enum):
    """The command that runs a suite."""

    ALL = "--all"  # every release must pass these
    SOAK = "soak"  # depth, as far as the time allows


@dataclass(frozen=True, slots=True)
class Variant:
    """Steps of a suite that have a set-up of their own.

    Attributes:
        settings: in addition to the suite's.
        tool: a Python, and a requirement that is installed with it and put first on the PATH.
    """

    name: str
    steps: tuple[str, ...]
    settings: dict[str, str] = field(default_factory=dict)
    tool: tuple[str, str] | None = None


@dataclass(frozen=True, slots=True)
class Suite:
    """The modules that are marked with this name, and further steps. Steps run in parallel, in any order.

    Attributes:
        steps: paths of tests with pytest's options, and shell commands.
        settings: environment variables without their prefix `STEERSMAN_`. The caller's values take precedence.
        needs: names from `needs.NEEDS`, in addition to those of the marked modules.
        argument: the setting that `./check NAME PATH` sets to the path. If it is required, give it a need.
        packages: Debian's packages beyond those of the set-up. They are installed before any step starts, because
            bare hosts run on this machine's files.
        lock: steps with the same lock run one after the other.
        whole_core: each step gets a core instead of half of one, because it never waits or must meet deadlines.
        may_retry: a failed step that needs root may run once more, alone. The soak's steps never do.
    """

    name: str
    tier: Tier
    about: str
    steps: tuple[str, ...] = ()
    settings: dict[str, str] = field(default_factory=dict)
    needs: tuple[str, ...] = ("root",)
    argument: str = ""
    variants: tuple[Variant, ...] = ()
    packages: tuple[str, ...] = ()
    lock: str = ""
    whole_core: bool = False
    may_retry: bool = True

    @property
    def is_soak(self) -> bool:
        return self.tier is Tier.SOAK

    @property
    def is_seeded(self) -> bool:
        return any(
            SEED in text for variant in self.all_variants() for text in (*variant.steps, *variant.settings.values())
        )

    def all_variants(self) -> list[Variant]:
        """Return the suite's own steps as a variant without a name, and then the others. Each has all its settings."""
        own = Variant("", (*_marked(self.name), *self.steps), self.settings)
        return [own, *(replace(variant, settings=self.settings | variant.settings) for variant in self.variants)]

    def all_steps(self) -> list[str]:
        return [step for variant in self.all_variants() for step in variant.steps]

    def all_needs(self) -> list[str]:
        marked = [need for step in self.all_steps() if step in on_demand() for need in on_demand()[step].needs]
        return list(dict.fromkeys([*self.needs, *marked]))


def is_test_path(step: str) -> bool:
    return step.startswith(("tests/", "examples/"))


def _marked(suite: str) -> list[str]:
    """Return the modules of a suite, except those that its script runs in a guest."""
    return [file for file, markers in on_demand().items() if markers.suite == suite and "guest" not in markers.needs]


_SCENARIOS = sorted(path.stem for path in ROOT.glob("tests/vm/scenarios/*.py"))
_SITE = "tests/provisioning/test_site.py tests/provisioning/test_site_refusals.py"
_IMAGES = "tests/e2e/images/test_images.py"
_UPGRADES = "python -m tests.provisioning.upgrades"
_DIFFERENTIAL = "python -m tests.differential"
_FAULTS = "python -m tests.integration.faults.run"
_SILENCES = "python -m tests.e2e.silences"
_HOLDING = "python -m tests.e2e.holding"
_JOURNEY = "python -m tests.e2e.journey"
_JOURNEY_NEEDS = ("root", "postgresql", "prometheus3", "sqlite3")

_SUITES = (
    Suite(DEFAULT, Tier.ALL, "Plain ./check: lint, and the tests without the markers suite and slow"),
    Suite(
        "slow",
        Tier.ALL,
        "The tests with the marker slow",
        (
            "tests/provisioning tests/e2e tests/peers/kubectl -m slow",
            "tests/integration -m slow",
            "tests/sim -m slow",
            "tests/unit -m slow",
        ),
    ),
    # Features in labs.
    Suite(
        "faults",
        Tier.ALL,
        "Real members under five minutes of injected faults",
        (f"{_FAULTS} --minutes 5",),
        whole_core=True,
        may_retry=False,
    ),
    Suite(
        "outages",
        Tier.ALL,
        "Applications while the cluster's components fail",
        ("python -m tests.e2e.cluster.outages --control 3 --minutes 1",),
        whole_core=True,
    ),
    Suite(
        "silences",
        Tier.ALL,
        "Applications through a short pause, disk stall and reboot",
        (f"{_SILENCES} --seed 31 50 11",),
        whole_core=True,
        may_retry=False,
    ),
    Suite(
        "holding",
        Tier.ALL,
        "Held requests through a redeploy, crash, drain, sleep and flood",
        (f"{_HOLDING} --seed 10 21 2 3 4",),
        whole_core=True,
        may_retry=False,
    ),
    Suite(
        "journey",
        Tier.ALL,
        "A cluster with everything turned on, through releases, a cut and a dead node",
        (f"{_JOURNEY} --seed 1 --steps short_cut+bad_release+move+restore+quiet_hour dead_node+good_release+burst",),
        needs=_JOURNEY_NEEDS,
        may_retry=False,
    ),
    Suite(
        "shipping",
        Tier.ALL,
        "Two users ship good, bad, simultaneous and killed releases of nginx, Django and PostgreSQL under load",
        (f"{_JOURNEY} --seed 1 --releases 20",),
        needs=("root", "postgresql"),
        may_retry=False,
    ),
    Suite(
        "volumes",
        Tier.ALL,
        "Volumes while agents, nodes and disks fail",
        ("python -m tests.e2e.volumes.volumefaults",),
    ),
    Suite("data", Tier.ALL, "The advice of the commands that handle data, returning nodes, and the trash"),
    Suite("interruptions", Tier.ALL, "Backups and restores that are interrupted"),
    Suite(
        "why",
        Tier.ALL,
        "steer why on common faults and network faults, and its advice",
        ("tests/sim/why",),
        {"WHY_MISTAKES": "all"},
    ),
    Suite("backup", Tier.ALL, "Schedules, S3, SFTP, restores on new hosts, and the runbooks"),
    Suite("migration", Tier.ALL, "steer migrate from a real Kubernetes", argument="SOURCE_KUBECONFIG"),
    Suite("postgres", Tier.ALL, "examples/postgres when its primary loses power"),
    Suite("certificates", Tier.ALL, "ACME with pebble, and CA rotation under load"),
    Suite("dashboard", Tier.ALL, "The dashboard in a browser, with axe-core"),
    Suite(
        "monitoring",
        Tier.ALL,
        "Alerts and dashboards: healthy, with a dead node, and without quorum",
        whole_core=True,
    ),
    Suite(
        "monitoring-path",
        Tier.ALL,
        "Autoscaling on an application's metric, and messages about outages, also with Ansible and a lab's monitoring host",
        settings={"OUTAGE_HOSTS": "prometheus"},
    ),
    Suite("ipv6", Tier.ALL, "IPv6 and dual stack in namespaces and labs"),
    # Other programs.
    Suite("clients", Tier.ALL, "The SDK's types, and its example", ("examples/controller/test_website.py",)),
    Suite("grpc", Tier.ALL, "The gRPC examples in Go and Java, grpcurl, and buf lint"),
    Suite("envtest", Tier.ALL, "The example operator in Go, on steer envtest", needs=()),
    Suite("libraries", Tier.ALL, "The clients of Go, Java and JavaScript on three members, through faults"),
    Suite(
        "test-clusters",
        Tier.ALL,
        "The pytest plug-in with Helm, kopf and pytest-xdist",
        ("examples/testing/test_application.py",),
        needs=("helm4",),
    ),
    Suite(
        "apiserver",
        Tier.ALL,
        "The same generated requests to Kubernetes and to a member",
        (f"{_DIFFERENTIAL}.serialization.compare", f"{_DIFFERENTIAL}.ipfamilies", f"{_DIFFERENTIAL} run"),
        needs=("root", "kube-apiserver", "helm4"),
        lock="apiserver",
        whole_core=True,
    ),
    Suite(
        "kubelet",
        Tier.ALL,
        "The same generated pods under the kubelet and under the agent",
        (f"{_DIFFERENTIAL}.nodes --pods 40",),
        needs=("root", "kubelet", "containerd2"),
        whole_core=True,
    ),
    Suite(
        "closing",
        Tier.ALL,
        "Clients of exec, attach and port forwarding that close at every step, also on Kubernetes",
        (f"{_DIFFERENTIAL}.streams",),
        needs=("root", "kubelet", "containerd2"),
    ),
    Suite(
        "scheduler",
        Tier.ALL,
        "The same generated situations on kube-scheduler and on a member",
        (f"{_DIFFERENTIAL}.scheduling",),
        needs=("root", "kube-apiserver"),
    ),
    Suite("gitops", Tier.ALL, "Argo CD, Flux's library, and published Gateway API definitions"),
    Suite("nginx", Tier.ALL, "Envoy compared with nginx", ("python -m tests.peers.nginx.compare",)),
    Suite(
        "builders",
        Tier.ALL,
        "Image builds with docker and with podman",
        variants=(
            Variant(
                "docker",
                (_IMAGES, "tests/integration/api/test_image_platforms.py -k this_machine"),
                {"BUILDER": "docker"},
            ),
            Variant("podman", (_IMAGES,), {"BUILDER": "podman"}),
        ),
        needs=("root", "podman"),
    ),
    Suite("grafana", Tier.ALL, "The dashboards against Grafana's schema"),
    # Installations on bare hosts, which are namespaces with their own systemd.
    Suite("cluster", Tier.ALL, "steer cluster init, join, upgrade and uninstall"),
    Suite("recovery", Tier.ALL, "The runbooks for a lost node, member, quorum and cluster"),
    Suite("host-networks", Tier.ALL, "Firewalls, network managers and new addresses"),
    Suite(
        "upgrade",
        Tier.ALL,
        "The upgrade from the previous release and the rollback, with both installers",
        (f"{_UPGRADES} steer", f"{_UPGRADES} ansible"),
        needs=("root", "history"),
        lock="releases",
    ),
    Suite("ansible", Tier.ALL, "All playbooks"),
    Suite(
        "ansible-lint",
        Tier.ALL,
        "The playbooks' style",
        variants=(Variant("newest", ("cd ansible && ansible-lint --offline",), tool=("python", "ansible-lint")),),
        needs=(),
    ),
    Suite(
        "install",
        Tier.ALL,
        "Each installation method, the lowest versions of all dependencies, and ./quickstart on a minimal Debian 12",
        ("bash tests/installation/methods.sh", "bash tests/installation/fresh.sh"),
        packages=("mmdebstrap", "debian-archive-keyring"),
    ),
    Suite("archive", Tier.ALL, "The release archive, installed as the README says on hosts with other Pythons"),
    Suite(
        "host",
        Tier.ALL,
        "The installed units in a guest with AppArmor",
        ("python -m tests.vm installed",),
        packages=GUEST_PACKAGES,
        lock="guest",
        whole_core=True,
    ),
    # The soak. A suite with a seed is repeated with new seeds until the time is up, so keep one round short.
    Suite(
        "simulations",
        Tier.SOAK,
        "Raft, the store, forecasts, undo, controllers and CSI volumes with new seeds",
        (
            f"python -m tests.sim --seeds 300 --first {SEED}",
            "tests/sim/simulation tests/sim/undo tests/sim/sdk tests/sim/health",
            "tests/sim/store -k full_disks",
            "tests/sim/csi",
        ),
        {
            "FIRST_SEED": SEED,
            "FORECASTS": "300",
            "HEALTH_CLUSTERS": "50",
            "UNDO_HISTORIES": "200",
            "CONVERGENCE_SEEDS": "50",
            "FULL_DISKS": "12",
            "CSI_HISTORIES": "300",
        },
        needs=(),
    ),
    Suite(
        "backup-histories",
        Tier.SOAK,
        "Generated histories of file changes, incremental backups, kills, prunes and damage",
        (
            "tests/integration/backup/test_layers.py -k generated_histories",
            "tests/integration/volumes/test_mirror.py -k 'generated or running_pod'",
            "tests/integration/backup/test_salvage.py tests/integration/backup/test_survivors.py -k 'generated or exactly'",
        ),
        {"FIRST_SEED": SEED, "LAYER_SEEDS": "20", "SALVAGE_SEEDS": "24"},
    ),
    Suite(
        "fuzz",
        Tier.SOAK,
        "Random requests, documents and parser inputs",
        (f"tests/integration/fuzz --hypothesis-seed={SEED}",),
        {"FUZZ_REQUESTS": "3000", "FUZZ_EXAMPLES": "1000"},
        whole_core=True,
    ),
    Suite(
        "mutants",
        Tier.SOAK,
        "Whether the tests catch 300 small changes to the code that decides",
        (f"python -m tests.mutation --seed {SEED}",),
        lock="mutants",
        whole_core=True,
    ),
    Suite(
        "long-faults",
        Tier.SOAK,
        "Real members under injected faults",
        (f"{_FAULTS} --minutes 15 --seed {SEED}",),
        whole_core=True,
    ),
    Suite(
        "long-silences",
        Tier.SOAK,
        "Applications through generated short faults of nodes and members",
        (f"{_SILENCES} --faults 20 --seed {SEED}",),
        whole_core=True,
    ),
    Suite(
        "long-holding",
        Tier.SOAK,
        "Held requests through every combination of an action and a fault",
        (f"{_HOLDING} --rounds 30 --seed {SEED}",),
        whole_core=True,
    ),
    Suite(
        "long-journeys",
        Tier.SOAK,
        "Generated lives of a cluster with everything turned on, in a lab and on installed hosts",
        (f"{_JOURNEY} --minutes 20 --seed {SEED}", f"{_JOURNEY} --minutes 20 --seed {SEED} --installed"),
        needs=_JOURNEY_NEEDS,
    ),
    Suite(
        "long-shipping",
        Tier.SOAK,
        "Generated Compose releases while nodes are drained and switched off, in a lab and on installed hosts",
        (f"{_JOURNEY} --releases 100 --seed {SEED}", f"{_JOURNEY} --releases 25 --seed {SEED} --installed"),
        needs=("root", "postgresql"),
    ),
    Suite(
        "data-histories",
        Tier.SOAK,
        "Generated histories of the commands that handle data",
        ("tests/e2e/volumes/test_data_histories.py",),
        {"DATA_STEPS": "240", "DATA_SEED": SEED, "DATA_FULL": "1"},
        needs=("root", "postgresql", "glusterfs"),
    ),
    Suite(
        "failover-histories",
        Tier.SOAK,
        "Generated histories of replicated volumes, with PostgreSQL",
        ("tests/e2e/volumes/test_data_histories.py",),
        {"DATA_STEPS": "120", "DATA_SEED": SEED, "DATA_THEMES": "failover"},
        needs=("root", "postgresql"),
    ),
    Suite(
        "full-disk-histories",
        Tier.SOAK,
        "Generated histories of writers on disks that fill",
        ("tests/e2e/volumes/test_data_histories.py",),
        {"DATA_STEPS": "180", "DATA_SEED": SEED, "DATA_THEMES": "uploads|runaway|old-images|large-disks"},
        needs=("root", "postgresql"),
    ),
    Suite(
        "ageing",
        Tier.SOAK,
        "A lab through suspends, clock jumps, reboots and renewals",
        ("tests/e2e/cluster/test_ageing.py",),
        {"AGEING": "60", "AGEING_SEED": SEED, "E2E_MEMBERS": "3"},
    ),
    Suite(
        "long-apiserver",
        Tier.SOAK,
        "More generated requests to Kubernetes and to a member",
        (f"{_DIFFERENTIAL} run --sequences 1000 --seed {SEED}",),
        needs=("root", "kube-apiserver", "helm4"),
        lock="apiserver",
        whole_core=True,
    ),
    Suite(
        "long-kubelet",
        Tier.SOAK,
        "More generated pods under the kubelet and under the agent",
        (f"{_DIFFERENTIAL}.nodes --pods 200 --seed {SEED}",),
        needs=("root", "kubelet", "containerd2"),
        whole_core=True,
    ),
    Suite(
        "long-closing",
        Tier.SOAK,
        "More clients that close at every step, also on Kubernetes",
        (f"{_DIFFERENTIAL}.streams --cases 168 --seed {SEED}",),
        needs=("root", "kubelet", "containerd2"),
    ),
    Suite(
        "long-scheduler",
        Tier.SOAK,
        "More generated situations on kube-scheduler and on a member",
        (f"{_DIFFERENTIAL}.scheduling --situations 400 --seed {SEED}",),
        needs=("root", "kube-apiserver"),
    ),
    Suite(
        "etcd-model",
        Tier.SOAK,
        "The same generated operations on the store and on etcd",
        ("tests/integration/store/test_against_etcd.py",),
        {"ETCD_SEEDS": "10", "FIRST_SEED": SEED},
    ),
    Suite(
        "all-interruptions",
        Tier.SOAK,
        "Commands and the agent, interrupted at every step",
        (
            "tests/unit/node/host/test_isolation.py tests/unit/node/pods/test_plan_generated.py tests/sim/undo",
            "tests/integration/backup",
            "tests/integration/installer",
            "tests/integration/test_interrupted_ca_rotation.py",
            "tests/integration/volumes/test_conversion.py",
            "tests/integration/volumes/test_margins.py",
            "tests/e2e/volumes/test_interrupted_move.py",
            "tests/e2e/volumes/test_killed_moves.py",
            *_marked("interruptions"),
        ),
        {"INTERRUPTIONS": "all", "NODE_FAILURES": "all"},
    ),
    Suite(
        "long-outages",
        Tier.SOAK,
        "Applications through ten minutes without a control plane",
        ("python -m tests.e2e.cluster.outages --control 3 --minutes 10",),
        whole_core=True,
    ),
    Suite(
        "monitoring-faults",
        Tier.SOAK,
        "Alerts and dashboards during every fault, and one message for the outage of each host",
        ("tests/e2e/monitoring/test_monitoring_truth.py", "tests/e2e/monitoring/test_monitoring_path.py"),
        {"MONITORING_FAULTS": "all"},
        whole_core=True,
    ),
    Suite("notifications", Tier.SOAK, "Chat services, failing receivers, and outages across restarts of monitoring"),
    Suite("autoscalers", Tier.SOAK, "The guide's autoscalers through a release, an idle period and a burst"),
    Suite(
        "quiet-rollouts", Tier.SOAK, "No message during half an hour of rollouts", settings={"ROLLOUT_MINUTES": "30"}
    ),
    Suite(
        "public-dashboards",
        Tier.SOAK,
        "The queries of dotdc's and kubernetes-mixin's dashboards",
        argument="PUBLIC_DASHBOARDS",
    ),
    Suite(
        "kubernetes",
        Tier.SOAK,
        "Kubernetes' own end-to-end tests",
        ('python -m tests.peers.upstream "$STEERSMAN_KUBERNETES_PROGRAMS" $STEERSMAN_KUBERNETES_SETS',),
        {"KUBERNETES_SETS": "conformance"},
        needs=("root", "kubernetes-tests"),
        argument="KUBERNETES_PROGRAMS",
        whole_core=True,
    ),
    Suite(
        "gateway-releases",
        Tier.SOAK,
        "The Gateway controller with every published release of its definitions",
        ("tests/peers/gitops/test_gateway_definitions.py",),
        {"GATEWAY_RELEASES": "all"},
        needs=(),
    ),
    Suite(
        "all-libraries",
        Tier.SOAK,
        "The suite libraries, with Rust's client too",
        tuple(_marked("libraries")),
        {"LIBRARIES": "go,fabric8,java,javascript,rust"},
        needs=("root", "cargo"),
    ),
    Suite("pythons", Tier.SOAK, "The quick start's installation and a lab under Python 3.12 and 3.15"),
    Suite("traefik", Tier.SOAK, "The real Traefik is installed, removed and installed again"),
    Suite(
        "kubectl-versions",
        Tier.SOAK,
        "Every kubectl scenario in both versions",
        ("tests/peers/kubectl",),
        {"KUBECTL": "both"},
    ),
    Suite("etcd", Tier.SOAK, "The lab tests on etcd", ("tests/e2e",), {"E2E_STORE": "etcd"}),
    Suite(
        "cel", Tier.SOAK, "CEL's conformance tests, and those of Kubernetes' libraries", needs=(), argument="CEL_CASES"
    ),
    Suite(
        "compose",
        Tier.SOAK,
        "All samples, a comparison with Docker Compose, releases, host names and the guide to them",
        ("tests/e2e/compose/test_compose_samples.py", "python -m tests.e2e.compose.comparison"),
        {"COMPOSE": "all"},
    ),
    Suite(
        "installations",
        Tier.SOAK,
        "Installed hosts with IPv6, own settings, lost members, interruptions, reboots, a new CA and all drills",
        tuple(f"tests/provisioning/test_{name}.py" for name in ("drills", "host_networks", "recovery")),
        {"INSTALLATIONS": "all"},
    ),
    Suite(
        "layouts",
        Tier.SOAK,
        "The manual's network recipes, and faults between routers, on installed hosts",
        packages=("wireguard-go", "wireguard-tools"),
    ),
    Suite(
        "releases",
        Tier.SOAK,
        "The upgrade from 0.2.0 through the previous release, and the stopped labs of old releases",
        (
            f"{_UPGRADES} chain",
            "tests/provisioning/test_through_previous.py",
            "tests/e2e/backups/test_released_data.py",
            "tests/e2e/volumes/test_released_replicas.py",
            "tests/e2e/volumes/test_released_volumes.py",
            "tests/integration/volumes/test_conversion.py",
            "tests/integration/volumes/test_disk_guard.py",
            "tests/integration/volumes/test_margins.py",
        ),
        {"RELEASED": "1"},
        needs=("root", "history"),
        lock="releases",
    ),
    Suite(
        "ansible-versions",
        Tier.SOAK,
        "All playbooks with the oldest and with the newest ansible-core",
        variants=(
            Variant(
                "oldest",
                (
                    *_marked("ansible"),
                    _SITE,
                    "tests/e2e/clients/test_clients.py::test_ansibles_kubernetes_modules_work",
                ),
                {"ANSIBLE": "all"},
                tool=("python3.11", "ansible-core==2.14.*"),
            ),
            Variant("newest", (*_marked("ansible"), _SITE), tool=(NEW_PYTHON, "ansible-core")),
        ),
        needs=("root", "python3.11", "python3.13"),
    ),
    Suite("evidence", Tier.SOAK, "Records and logs of failures, after the history, the events and the leader are gone"),
    # Virtual machines.
    Suite(
        "kernel",
        Tier.SOAK,
        "IPVS, WireGuard, quotas, NFS, SELinux, power cuts, and installed hosts that encrypt",
        (
            "bash tests/vm/kernel.sh",
            "STEERSMAN_GUESTS=home-nodes bash tests/vm/kernel.sh",
            "STEERSMAN_GUESTS=cloud-nat bash tests/vm/kernel.sh",
            "STEERSMAN_GUESTS=public-servers bash tests/vm/kernel.sh",
            "STEERSMAN_GUESTS=public-playbook bash tests/vm/kernel.sh",
        ),
        packages=("qemu-system-x86", "e2fsprogs", "ipvsadm", "kmod", "nbdkit", "xfsprogs"),
        lock="guest",
        whole_core=True,
    ),
    Suite(
        "guests",
        Tier.SOAK,
        "The other scenarios of the reference host",
        tuple(f"python -m tests.vm {name}" for name in _SCENARIOS if name not in ("arm64", "installed", "vagrant")),
        packages=GUEST_PACKAGES,
        lock="guest",
        whole_core=True,
    ),
    Suite(
        "arm64",
        Tier.SOAK,
        "An arm64 guest with 16 KiB pages beside an x86-64 node, and their upgrade",
        ("python -m tests.vm arm64",),
        needs=("root", "history"),
        packages=ARM64_PACKAGES,
        lock="guest",
        whole_core=True,
    ),
    Suite(
        "vm",
        Tier.SOAK,
        "The Vagrantfile, and a real vagrant up",
        ("python -m tests.vm vagrant", "tests/vm/test_vagrantfile.py tests/vm/test_messages.py"),
        packages=GUEST_PACKAGES,
        lock="guest",
        whole_core=True,
    ),
)
SUITES = {suite.name: suite for suite in _SUITES}
