"""`envtest`: writes the scripts that controller-runtime's envtest starts as etcd, kube-apiserver and kubectl."""

from __future__ import annotations

import hashlib
import os
import shlex
import shutil
import sys
from pathlib import Path
from typing import Final

import click

from steersman._children import module_command
from steersman._files import write_atomically
from steersman.version import KUBERNETES_VERSION, VERSION
from steersman_cli.framework.servers import require_servers
from steersman_cli.framework.session import Session

# This identifies the files that may be replaced, so it must never change.
HEADER: Final = "#!/bin/sh\n# Written by `steer envtest`, which replaces this file when it runs again.\n"
# These would make envtest use other programs, or a real cluster.
OVERRIDING_VARIABLES: Final = ("TEST_ASSET_ETCD", "TEST_ASSET_KUBE_APISERVER", "USE_EXISTING_CLUSTER")

# envtest runs --help to look for flags, so that must not cost a start of Python. It also discards a program's output.
SERVER: Final = """
if [ ! -x {python} ] || [ ! -f {writer} ]; then
    message='steer envtest: Steersman was moved or removed. Run this again: eval "$(steer envtest)"'
    echo "$message" >&2
    {{ echo "$message" >>/dev/tty || echo "$message" >>/proc/$PPID/fd/2; }} 2>/dev/null
    exit 1
fi
case $1 in
-h | --help) echo "Steersman's stand-in for {name}. See docs/guides/testing.md."; exit ;;
--version) echo {version}; exit ;;
esac
unset PYTHONDONTWRITEBYTECODE PYTHONASYNCIODEBUG PYTHONDEVMODE PYTHONTRACEMALLOC PYTHONWARNINGS
exec {command} $PPID "$@"
"""
# The first real kubectl on the PATH, which may also hold scripts like this one. Without one, steer under that name.
KUBECTL: Final = """
set -f
IFS=:
for directory in $PATH; do
    candidate=$directory/kubectl
    if [ -f "$candidate" ] && [ -x "$candidate" ] && ! head -c 100 "$candidate" | grep -q 'Written by .steer envtest'; then
        exec "$candidate" "$@"
    fi
done
exec {python} -P -c 'import sys; from steersman_cli.__main__ import main; sys.argv[0] = "kubectl"; main()' "$@"
"""


@click.command()
@click.argument("directory", required=False, type=click.Path(path_type=Path, file_okay=False))
@click.pass_obj
def envtest(session: Session, /, directory: Path | None) -> None:
    """Make Go tests that use controller-runtime's envtest run on Steersman.

    It writes the scripts etcd, kube-apiserver and kubectl to DIRECTORY, and prints the variables to set. The default
    directory is in ~/.cache/steersman. Files that it did not write are never replaced.

    As with envtest, there are no controllers or nodes. Set STEERSMAN_ENVTEST_CONTROLLERS=true to get the
    controllers and a simulated node. The controllers overwrite any status that a test writes to a Job or a
    Deployment. To set the variable for one test, call `t.Setenv` before `Start`.

    These flags of kube-apiserver work: `enable-admission-plugins`, `disable-admission-plugins`,
    `admission-control-config-file`, `default-*-toleration-seconds`, `client-ca-file`, `token-auth-file`, `oidc-*`,
    `api-audiences`, `service-account-issuer`, `service-account-*key-file`, `audit-policy-file`, `audit-log-path`,
    `audit-log-max*`, `bind-address`, `advertise-address`, `service-cluster-ip-range`, `service-node-port-range` and
    `proxy-client-*`.

    The optional admission plug-ins are OwnerReferencesPermissionEnforcement, NodeRestriction and
    DenyServiceExternalIPs. `authorization-mode` takes RBAC, Node and AlwaysAllow. `requestheader-*` affects only
    aggregated APIs. `feature-gates` can turn on an implemented gate, and `runtime-config` can turn off versions of
    `apps`, `autoscaling`, `batch` and `resource.k8s.io`.

    To see the server's log, set KUBEBUILDER_ATTACH_CONTROL_PLANE_OUTPUT=true.

    \b
    Examples:
      # Pass the output to your shell's eval, then run `make test`
      steer envtest
      steer envtest bin/steersman
    """
    if session.config or session.cluster or session.explicit_namespace:
        raise click.UsageError("envtest uses no cluster: remove --kubeconfig, --context, --cluster and --namespace")
    if os.name == "nt":
        raise click.ClickException("the API server cannot run on Windows: use WSL 2")
    require_servers("steer envtest")
    scripts = _scripts()
    directory = (directory or _default_directory()).absolute()
    try:
        if foreign := [name for name in scripts if _is_foreign(directory / name)]:
            raise click.ClickException(
                f"{directory} already has {' and '.join(foreign)}, which `steer envtest` did not write: choose "
                "another directory"
            )
        directory.mkdir(parents=True, exist_ok=True)
        for name, script in scripts.items():
            write_atomically(directory / name, script, 0o755)  # other suites may be running
    except OSError as error:
        raise click.ClickException(f"cannot write to {directory}: {error.strerror}: choose another directory") from None
    if shutil.which("kubectl") is None:
        click.echo("Warning: kubectl is not installed, so tests that run it get steer instead.", err=True)
    click.echo(f"export KUBEBUILDER_ASSETS={shlex.quote(str(directory))}")
    click.echo("export ENVTEST_USE_ENV=true")  # setup-envtest then prints this directory, and downloads nothing
    for name in OVERRIDING_VARIABLES:
        if name in os.environ:
            click.echo(f"Unsetting {name}, which can make envtest use other servers.", err=True)
            click.echo(f"unset {name}")


def _scripts() -> dict[str, str]:
    python = shlex.quote(sys.executable)
    scripts = {"kubectl": HEADER + KUBECTL.format(python=python)}
    for name, module, version in (
        ("etcd", "steersman_control.envtest.etcd", f"Steersman {VERSION}"),
        ("kube-apiserver", "steersman_control.envtest.apiserver", f"Kubernetes {KUBERNETES_VERSION}"),
    ):
        fields = {"name": name, "command": shlex.join(module_command(module)), "version": version}
        scripts[name] = HEADER + SERVER.format(python=python, writer=shlex.quote(__file__), **fields)
    return scripts


def _default_directory() -> Path:
    """Each installation has its own, so that one project's virtual environment cannot redirect another's tests."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    return cache / "steersman/envtest" / hashlib.sha256(os.fsencode(sys.prefix)).hexdigest()[:12]


def _is_foreign(path: Path) -> bool:
    if path.is_symlink() or not path.is_file():
        return os.path.lexists(path)
    with path.open("rb") as file:
        return file.read(len(HEADER)) != HEADER.encode()
