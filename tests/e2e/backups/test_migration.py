"""`steer migrate` from a real Kubernetes with one node, which the tests start."""

from __future__ import annotations

import io
import json
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from bench.peers.images import PAUSE
from steersman.clock import SystemEntropy
from steersman.document import Document
from steersman_cli.migration.reader import DEFAULT_IMAGE as TOOLS
from steersman_cli.migration.reader import READER_LABEL
from steersman_common.clusterimages.archives import ArchiveWriter
from steersman_common.images.reference import parse
from steersman_lab import images
from tests.e2e.advice import follow
from tests.e2e.backups import realkubernetes
from tests.e2e.backups.backup import IMAGE, PSQL, postgres_image
from tests.e2e.labs import raised
from tests.e2e.raised import Lab, eventually
from tests.interruptions import Fault, Point, Result, Scenario, interrupt_each_step, run

pytestmark = [pytest.mark.release, pytest.mark.needs("kubelet", "helm4", "postgresql", "getfattr")]

DIRECTORY = "/var/lib/steersman-migration"  # the tests' own Kubernetes has a private /var/lib
SAMPLES = Path(__file__).with_name("migrationsamples")
ROWS = "select count(*), md5(string_agg(body, '' order by id)) from orders"
LISTING = (
    r"cd /data; find . -printf '%p %y %m %U:%G %T@ %l\n' -type f -printf '%p %s %n\n' | sort | od -c;"
    "sha256sum random; getfattr -d -m '^(user|security.cap|system.posix)' -e hex random"
)
ODD_FILES = r"""cd /data; head -c 30000000 /dev/urandom >random; ln random hard; ln -s /etc/passwd soft; mkfifo fifo
truncate -s 20G sparse; echo end >>sparse; mkdir -m 700 lost+found private; echo x >"private/$(printf 'a\nb\377 é')"
chown -R 1234:5678 private random; chmod 4750 random; chown 33:33 .; chmod 2770 .; setfattr -n user.note -v kept random
setfattr -n security.capability -v 0x0100000200040000000000000000000000000000 random"""


def write_images(path: Path) -> None:
    """Build stand-ins for Debian's and PostgreSQL's images from this machine's programs."""
    files = {}
    for name in ("bash", "tar", "find", "du", "sort", "tee", "wc", "sha256sum", "getfattr", "setfattr"):
        program = Path(shutil.which(name) or name)
        own = images.File(f"/gnu/{name}", program.read_bytes(), 0o755)
        files |= {file.path: file for file in (own, *images.shared_libraries(program))}
    tools = images.build(
        [images.busybox_files(), list(files.values())], env=["PATH=/gnu:/bin:/usr/bin"], command=["sleep", "1000000"]
    )
    with path.open("wb") as out:
        writer = ArchiveWriter(out)
        for name, image in {
            TOOLS: tools,
            PAUSE: tools,
            "busybox:1.36": images.busybox_image(),
            IMAGE: postgres_image(),
        }.items():
            for blob in (*image.layers, image.config, image.manifest):
                writer.add(blob.digest, len(blob.data), io.BytesIO(blob.data))
            manifest = image.manifest
            writer.name(parse(name), manifest.media_type, image.digest, len(manifest.data), json.loads(manifest.data))
        writer.finish()


class KubectlNamespace:
    """One namespace of a cluster, through kubectl and Helm."""

    def __init__(self, kubeconfig: str | Path, namespace: str) -> None:
        self.kubeconfig, self.namespace = str(kubeconfig), namespace

    def run(self, command: str, *more: str, stdin: str = "") -> str:
        program, *words = command.split()
        arguments = [program, "--kubeconfig", self.kubeconfig, "-n", self.namespace, *words, *more]
        done = subprocess.run(arguments, input=stdin, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def apply(self, sample: str, claim: str = "") -> None:
        text = (SAMPLES / f"{sample}.yaml").read_text()
        for word, value in {
            "NAMESPACE": self.namespace,
            "DIRECTORY": DIRECTORY,
            "TOOLS": TOOLS,
            "CLAIM": claim,
        }.items():
            text = text.replace(word, value)
        self.run("kubectl apply --server-side -f -", stdin=text)

    def get(self, kinds: str) -> list[Document]:
        return json.loads(self.run(f"kubectl get {kinds} -o json"))["items"]

    def remaining_pods(self) -> list[str]:
        """Name all pods except terminating readers, which a migration does not wait for."""
        pods = [pod["metadata"] for pod in self.get("pods")]
        return [pod["name"] for pod in pods if not ("deletionTimestamp" in pod and READER_LABEL in pod["labels"])]

    def shell(self, script: str) -> str:
        self.run("kubectl rollout status deployment/files --timeout=180s")
        return self.run("kubectl exec deployment/files -- bash -ec", script)

    def sql(self, statement: str) -> str:
        return self.run("kubectl exec db-0 -c db -- sh -c", f'{PSQL} "{statement}"')

    def install_files(self, script: str) -> None:
        self.apply("volume", "files")
        self.apply("files")
        self.shell(script)

    def install_database(self) -> None:
        self.apply("volume", "data-db-0")
        self.run(f"helm install db {SAMPLES}/postgres --wait")
        self.sql("create table orders as select id, md5(random()::text) body from generate_series(1, 200000) id")
        self.apply("definitions")
        self.run("kubectl wait --for condition=Established crd --all")
        self.apply("helmchart")

    def migrate(self, *flags: str) -> list[str]:
        return ["migrate", "--from", self.kubeconfig, self.namespace, "--yes", *flags]


@pytest.fixture(scope="module", autouse=True)
def private_kubectl_cache(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KUBECACHEDIR", str(tmp_path_factory.mktemp("kubectl")))
        yield


@pytest.fixture(scope="module")
def archive(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("images") / "images.tar"
    write_images(path)
    return path


@pytest.fixture(scope="module")
def source(tmp_path_factory: pytest.TempPathFactory, archive: Path) -> Iterator[Path]:
    """The kubeconfig of the cluster to migrate from."""
    with realkubernetes.cluster(tmp_path_factory.mktemp("kubernetes") / "host", archive) as kubeconfig:
        yield kubeconfig


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory, archive: Path) -> Iterator[Lab]:
    directory = tmp_path_factory.mktemp("steersman")
    with raised("mig", 1, 2, directory) as started:
        started.steer("image", "load", str(archive))
        (directory / "kubeconfig").write_text(started.steer("kubeconfig"))
        yield started


@contextmanager
def both_clusters(source: Path, lab: Lab) -> Iterator[tuple[KubectlNamespace, KubectlNamespace]]:
    name = f"test-{SystemEntropy().suffix()}"
    old, new = (
        KubectlNamespace(source, name),
        KubectlNamespace(lab.config.with_name("kubeconfig"), name),
    )
    old.run(f"kubectl create namespace {name}")
    try:
        yield old, new
    finally:
        for cluster in (old, new):
            cluster.run(f"kubectl delete --wait=false --ignore-not-found ns/{name} pv/{name}-files pv/{name}-data-db-0")


def steer(lab: Lab, command: list[str], status: int = 0) -> str:
    result = run(command, lab.environment)
    print(result.output)
    assert result.status == status, result.output
    return result.output


def test_postgresql_moves_with_all_rows_and_helm_upgrades_it_in_both_clusters(source: Path, lab: Lab) -> None:
    with both_clusters(source, lab) as (old, new):
        old.install_database()
        rows, before = old.sql(ROWS), old.get("all,pvc")
        assert "helm upgrade db postgres" in steer(lab, old.migrate("--dry-run"))
        assert old.get("all,pvc") == before
        assert old.namespace not in lab.steer("get", "namespaces")

        steer(lab, old.migrate())
        assert not old.remaining_pods()
        assert "helm-db" not in new.run("kubectl get serviceaccounts,clusterrolebindings")
        new.run(f"helm upgrade db {SAMPLES}/postgres --set connections=33 --wait")
        assert (new.sql(ROWS), new.sql("show max_connections")) == (rows, "33\n")

        new.sql("insert into orders values (0, 'newer')")
        new.run("kubectl delete service db")
        assert "Already migrated" in steer(lab, old.migrate())
        assert not new.get("services")

        steer(lab, old.migrate("--restart-source"))
        assert eventually(lambda: old.sql(ROWS), "the source's database runs", every=1) == rows
        assert "runs in the source again" in steer(lab, old.migrate(), 1)
        assert new.sql(ROWS).startswith("200001|")
        old.run(f"helm upgrade db {SAMPLES}/postgres --set replicas=2")  # Helm owns that field again


def test_files_keep_their_metadata_and_all_kinds_of_writers_stop(source: Path, lab: Lab) -> None:
    def specs(cluster: KubectlNamespace) -> list[Document]:
        return [workload["spec"] for workload in cluster.get("deployments,daemonsets,cronjobs,hpa")]

    with both_clusters(source, lab) as (old, new):
        old.install_files(ODD_FILES)
        old.apply("writers")
        old.run("kubectl wait --for condition=Ready pod --all --timeout=180s")
        listing, before = old.shell(LISTING), specs(old)
        assert "pod/bare: writes to the claim files" in steer(lab, old.migrate("--partial"), 1)
        old.run("kubectl delete pod bare")
        assert "GNU tar" in steer(lab, old.migrate("--image", "busybox:1.36"), 1)
        assert specs(old) == before

        assert "instead of 10Mi" in steer(lab, old.migrate())
        assert not old.remaining_pods()
        assert new.shell(LISTING) == listing
        assert int(new.shell("du -k /data/sparse").split()[0]) < 100
        assert specs(new) == before
        assert len(new.get("controllerrevisions")) == len(new.get("replicasets")) == 1
        new.apply("files")
        steer(lab, old.migrate("--restart-source"))
        assert specs(old) == before


def test_an_outdated_copy_is_neither_used_nor_overwritten(source: Path, lab: Lab) -> None:
    with both_clusters(source, lab) as (old, new):
        old.install_files("echo first >/data/rows")
        steer(lab, old.migrate())
        new.run(f"kubectl annotate namespace {new.namespace} steersman.io/migration-completed-")
        steer(lab, old.migrate("--restart-source"))
        old.shell("echo later >/data/rows")
        refusal = steer(lab, old.migrate(), 1)
        assert "have changed since they were copied" in refusal
        assert (old.shell("cat /data/rows"), new.shell("cat /data/rows")) == ("later\n", "first\n")
        new.run("kubectl delete deployment/files")
        follow(lab, refusal, "migration.migrator: steer delete pvc {}")
        steer(lab, old.migrate())
        assert new.shell("cat /data/rows") == "later\n"


def test_a_killed_migration_continues_and_keeps_newer_data(source: Path, lab: Lab) -> None:
    @contextmanager
    def prepare() -> Iterator[Scenario]:
        with both_clusters(source, lab) as (old, new):
            old.install_files("echo old >/data/rows")
            expected = ["old"]

            def check(_result: Result) -> None:
                if new.get("deployments"):
                    assert new.shell("cat /data/rows; echo new >>/data/rows") == "old\n"
                    expected.append("new")

            def state() -> object:
                assert new.shell("cat /data/rows").split() == expected
                assert not old.remaining_pods()
                assert "Orphaned" not in lab.steer("volume", "list")
                steer(lab, old.migrate("--restart-source"))
                return [[w["spec"]["replicas"] for w in c.get("deployments")] for c in (old, new)], len(
                    new.get("rs,pods")
                )

            yield Scenario(old.migrate(), state, check, lab.environment)

    def follows_or_precedes_a_write(point: Point) -> bool:
        if point.step == "run kubectl":
            return point.fault is Fault.KILL_DURING and not {"patch", "create", "delete", "--stdin"}.isdisjoint(
                point.detail.split()
            )
        return point.fault is Fault.KILL and point.step.split()[-1] not in (
            "call",
            "answer",
            "wait",
            "changed",
            "foretell",
            "forecast",
            "error",
        )

    assert interrupt_each_step(prepare, sample=3, where=follows_or_precedes_a_write)
