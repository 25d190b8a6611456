"""`kubeconfig`: export the credentials for kubectl and other Kubernetes tools."""

from __future__ import annotations

from pathlib import Path

import click

from steersman import config as configuration
from steersman import kubeconfig as kube
from steersman_cli.framework.output import print_data, yaml_option
from steersman_cli.framework.session import Session


@click.command()
@click.option(
    "--merge", is_flag=True, help="Add the cluster to an existing kubeconfig and make it the current context."
)
@click.option(
    "--file",
    "path",
    type=click.Path(path_type=Path, dir_okay=False),
    help=("Write to this file instead of standard output.  [default with --merge: $KUBECONFIG or ~/.kube/config]"),
)
@click.option(
    "--server", default="", metavar="URL", help="URL of the API server, if it differs from the configured one."
)
@yaml_option
@click.pass_obj
def kubeconfig(session: Session, merge: bool, path: Path | None, server: str, output: str) -> None:
    """Print or write a kubeconfig for kubectl, Helm and client libraries.

    The kubeconfig contains your private key. Keep it secret.

    \b
    Examples:
      steer kubeconfig --merge
      steer kubeconfig --file admin.kubeconfig
    """
    if server and not server.startswith("https://"):
        raise click.UsageError(f"--server {server!r} must be a URL such as https://HOST:6443")
    # --merge makes KUBECONFIG select this cluster, so it works whatever that selects now.
    cluster = configuration.load(session.config or (configuration.default_path() if merge else None), session.cluster)
    document = kube.document(cluster, server)
    if session.namespace:
        document["contexts"][0]["context"]["namespace"] = session.namespace
    if not merge and path is None:
        print_data(output, document)
        return
    target = path or kube.default_path()
    if merge:
        document = kube.merged(kube.read(target), document)
    elif target.exists():
        raise click.ClickException(f"{target} already exists: use --merge to add the cluster to it")
    kube.write(target, document)
    click.echo(f"wrote {target}: context {document['current-context']}")
