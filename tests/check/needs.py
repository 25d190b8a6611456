"""What the marker `needs` can name: whatever a machine may still lack after `scripts/setup --dev`."""

from __future__ import annotations

import subprocess
from collections.abc import Iterable
from functools import cache
from typing import NamedTuple

from tests.check.machine import ROOT


class Need(NamedTuple):
    probe: str  # a shell command that succeeds if the need is met
    remedy: str
    packages: tuple[str, ...] = ()  # Debian's, which `./check release` installs


def _packages(*names: str) -> Need:
    probe = f"[ $(dpkg-query -Wf '${{db:Status-Status}}\\n' {' '.join(names)} | grep -cx installed) = {len(names)} ]"
    return Need(probe, f"install Debian's {' '.join(names)}", names)


def _at_least(version: str, command: str) -> str:
    """Return a probe that compares the first version number that a command prints."""
    found = f"$({command} | grep -oE '[0-9]+(\\.[0-9]+)*' | head -n 1)"
    return f"printf '%s\\n' {version} \"{found}\" | sort --version-sort --check=quiet"


INSTALL_PACKAGES = ("bash", str(ROOT / "cli/steersman_cli/machine/install-packages.sh"))
GUEST_PACKAGES = (
    "apt-utils",
    "debian-archive-keyring",
    "dosfstools",
    "e2fsprogs",
    "fdisk",
    "genisoimage",
    "mmdebstrap",
    "qemu-system-x86",
    "qemu-utils",
)
ARM64_PACKAGES = ("buildah", "cpio", "debian-archive-keyring", "e2fsprogs", "kmod", "qemu-system-arm", "qemu-utils")
NEEDS = {
    "root": Need(
        '[ "$EUID" = 0 ] && . scripts/privileges.sh && root_is_privileged', "use sudo, and --privileged in a container"
    ),
    "guest": Need("test -e /guest-tests", "these tests change the kernel, so a test in tests/vm runs them in a guest"),
    "qemu": _packages(*GUEST_PACKAGES),
    "qemu-arm64": _packages(*ARM64_PACKAGES),
    "qemu-kernel": _packages("qemu-system-x86", "e2fsprogs", "ipvsadm", "kmod", "nbdkit", "xfsprogs"),
    "mmdebstrap": _packages("mmdebstrap", "debian-archive-keyring"),
    "vagrant": _packages("ansible-core", "qemu-utils", "rsync", "vagrant", "vagrant-libvirt"),
    "wireguard": _packages("wireguard-go", "wireguard-tools"),
    "history": Need(
        "git rev-parse --is-shallow-repository | grep false", "get the releases with git fetch --unshallow"
    ),
    "kubernetes": Need(
        'test -f "$STEERSMAN_SOURCE_KUBECONFIG" || '
        "type kube-apiserver kube-controller-manager kube-scheduler kubelet /usr/lib/cni/bridge",
        "put conda-forge's kubernetes-server on the PATH, and install Debian's containernetworking-plugins",
    ),
    "python3.11": Need("python3.11 -V", "install it with uv or conda, and put it on the PATH"),
    "python3.12": Need("python3.12 -V", "install it with uv or conda, and put it on the PATH"),
    "python3.15": Need("python3.15 -V", "install it with uv or conda, and put it on the PATH"),
    "postgresql": Need("ls /usr/lib/postgresql/*/bin/postgres", "install Debian's postgresql"),
    "sqlite3": Need("type sqlite3", "install Debian's sqlite3"),
    "glusterfs": Need("ls /usr/sbin/glusterd /usr/sbin/glusterfs", "install Debian's glusterfs-server"),
    "getfattr": Need("type getfattr", "install Debian's attr"),
    "podman": Need("type podman", "install Debian's podman"),
    "cel-cases": Need(
        'test -d "$STEERSMAN_CEL_CASES/cel-spec"',
        "set STEERSMAN_CEL_CASES, as tests/integration/cel/test_published_cases.py describes",
    ),
    "prometheus3": Need(
        ".tools/prometheus/usr/bin/prometheus --version",
        "run scripts/setup --dev on Debian, or copy a Prometheus 3 to .tools/prometheus/usr/bin",
    ),
    "chat": Need(
        ".tools/prometheus-alertmanager/usr/bin/prometheus-alertmanager --version && .tools/ntfy/usr/bin/ntfy --help",
        "run scripts/setup --dev on Debian, which unpacks a current Alertmanager and ntfy",
    ),
    "public-dashboards": Need(
        'test -d "$STEERSMAN_PUBLIC_DASHBOARDS"',
        "set STEERSMAN_PUBLIC_DASHBOARDS, as tests/e2e/monitoring/test_public_dashboards.py describes",
    ),
    "kubernetes-tests": Need(
        'test -x "$STEERSMAN_KUBERNETES_PROGRAMS/e2e.test"',
        "set STEERSMAN_KUBERNETES_PROGRAMS, as tests/peers/upstream/README.md describes",
    ),
    "minio": Need("type minio", "put conda-forge's minio-server on the PATH"),
    "sshd": Need("type sshd", "put conda-forge's openssh on the PATH"),
    "kube-apiserver": Need("type kube-apiserver", "put conda-forge's kubernetes-server on the PATH"),
    "kubelet": Need(
        "type kube-apiserver kube-controller-manager kube-scheduler kubelet /usr/lib/cni/bridge",
        "put conda-forge's kubernetes-server on the PATH, and install Debian's containernetworking-plugins",
    ),
    "containerd2": Need(
        "PATH=.tools/containerd/usr/bin:$PATH containerd --version | grep -v ' v\\?1\\.'",
        "run scripts/setup --dev on Debian, or put containerd 2 on the PATH",
    ),
    "go": Need(
        _at_least("1.27", "go version") + ' && type gofmt && { [ "$(go env CGO_ENABLED)" = 0 ] || type $(go env CC); }',
        "put Go 1.27 or newer on the PATH, with its C compiler or with CGO_ENABLED=0",
    ),
    "buf": Need("type buf", "put conda-forge's buf on the PATH"),
    "grpcurl": Need("type grpcurl", "put conda-forge's grpcurl on the PATH"),
    "argocd": Need(
        "type argocd redis-server kustomize helm git",
        "put conda-forge's argocd-cli, redis-server, kustomize and kubernetes-helm on the PATH",
    ),
    "traefik": Need("type traefik", "put conda-forge's traefik on the PATH"),
    "maven": Need(
        f"{_at_least('25', 'javac --version')} && {_at_least('3.10', 'mvn --batch-mode --version')}",
        "put JDK 25 and Maven 3.10, or newer ones, first on the PATH",
    ),
    "node": Need(
        f"type npm && {_at_least('26', 'node --version')}",
        "put Node.js 26 or newer first on the PATH",
    ),
    "cargo": Need(
        f"{_at_least('1.100', 'rustc --version')} && cargo clippy --version && cargo fmt --version",
        "put Rust 1.100 or newer on the PATH, with clippy and rustfmt",
    ),
    "helm4": Need(
        "type kubectl && helm version --short | grep ^v4",
        "put conda-forge's kubernetes-client and kubernetes-helm 4 on the PATH",
    ),
}


@cache
def is_met(name: str) -> bool:
    return subprocess.run(["bash", "-c", NEEDS[name].probe], cwd=ROOT, capture_output=True, check=False).returncode == 0


def missing(names: Iterable[str]) -> str | None:
    """Return which of these needs the machine lacks, and how to meet them."""
    return "; ".join(f"needs {name} ({NEEDS[name].remedy})" for name in names if not is_met(name)) or None


def unmet() -> dict[str, str]:
    """Return the remedy for each need that the machine lacks."""
    return {name: need.remedy for name, need in NEEDS.items() if not (name.startswith("guest") or is_met(name))}


def missing_packages() -> list[str]:
    lacking = [need for name, need in NEEDS.items() if need.packages and not is_met(name)]
    return sorted({package for need in lacking for package in need.packages})


def runs_in_guest(skip_reason: str) -> bool:
    """Whether a test was skipped because it belongs in a guest, where another test runs it."""
    return skip_reason.startswith("needs guest")


def is_unmet_need(skip_reason: str) -> bool:
    """Whether a test was skipped for something that can be installed, unlike a feature of the kernel or the CPU."""
    return skip_reason.endswith("is not installed") or any(need.remedy in skip_reason for need in NEEDS.values())
