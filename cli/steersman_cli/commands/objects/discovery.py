"""`api-resources`, `api-versions` and `cluster-info`: API discovery."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import click

from steersman import config as configuration
from steersman.kubeconfig import server_of
from steersman.v1 import objects_pb2 as pb
from steersman_cli.formats.documents import print_documents
from steersman_cli.framework.options import ignored_option, list_option
from steersman_cli.framework.output import DATA_FORMATS, formats_option, headers_option, print_rows
from steersman_cli.framework.process import program
from steersman_cli.framework.session import Session, Target


def _group(info: pb.KindInfo) -> str:
    return info.api_version.rpartition("/")[0]


@click.command()
@headers_option
@formats_option(*DATA_FORMATS, "name", "wide", default=None)
@click.option("--api-group", default=None, help="Limit to resources in this API group. Use '' for the core group.")
@click.option(
    "--namespaced",
    type=bool,
    default=None,
    help="Limit to namespaced resources (true) or cluster-scoped resources (false).",
)
@list_option("--categories", text="Limit to resources in all of these categories.")
@list_option("--verbs", text="Limit to resources that support all of these verbs.")
@click.option("--sort-by", type=click.Choice(["name", "kind"]), help="Sort by name or kind instead of by API group.")
@ignored_option("--cached", is_flag=True)
@click.pass_obj
def api_resources(
    session: Session,
    no_headers: bool,
    output: str | None,
    api_group: str | None,
    namespaced: bool | None,
    categories: tuple[str, ...],
    verbs: tuple[str, ...],
    sort_by: str | None,
) -> None:
    """List the API resources that the server supports.

    \b
    Examples:
      steer api-resources
      steer api-resources --api-group apps -o wide
    """
    kinds = [
        info
        for info in session.run(session.kinds)
        if (api_group is None or _group(info) == api_group)
        and (namespaced is None or info.namespaced == namespaced)
        and set(categories) <= set(info.categories)
        and set(verbs) <= set(info.verbs)
    ]
    kinds.sort(
        key=lambda info: (
            getattr(info, {"name": "plural"}.get(sort_by, sort_by)) if sort_by else (_group(info), info.plural)
        )
    )
    if output == "name":
        for info in kinds:
            click.echo(Target(info).resource)
        return
    if output in ("json", "yaml"):
        print_documents([resource_list(kinds)], output, single=True)
        return
    wide = output == "wide"
    rows = [["NAME", "SHORTNAMES", "APIVERSION", "NAMESPACED", "KIND", *(["VERBS", "CATEGORIES"] if wide else [])]]
    for info in kinds:
        rows.append(
            [info.plural, ",".join(info.short_names), info.api_version, str(info.namespaced).lower(), info.kind]
        )
        if wide:
            rows[-1] += [",".join(sorted(info.verbs)), ",".join(info.categories)]
    print_rows(rows[1:] if no_headers else rows)


def resource_list(kinds: Iterable[pb.KindInfo]) -> dict[str, Any]:
    """Build one meta/v1 APIResourceList for the kinds of all groups, as kubectl does."""
    resources = []
    for info in kinds:
        group, _, version = info.api_version.rpartition("/")
        resource = {
            "name": info.plural,
            "singularName": info.singular,
            "namespaced": info.namespaced,
            "group": group,
            "version": version,
            "kind": info.kind,
            "verbs": list(info.verbs),
            "shortNames": list(info.short_names),
            "categories": list(info.categories),
        }
        resources.append({key: value for key, value in resource.items() if value not in ("", [])})
    return {"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": "", "resources": resources}


@click.command()
@click.pass_obj
def api_versions(session: Session) -> None:
    """List the API versions that the server supports, as GROUP/VERSION.

    \b
    Examples:
      steer api-versions
    """
    for version in sorted({info.api_version for info in session.run(session.kinds)}):
        click.echo(version)


@click.command()
@click.pass_obj
def cluster_info(session: Session) -> None:
    """Show the addresses of the control plane.

    \b
    Examples:
      steer cluster-info
    """
    session.run(lambda client: client.cluster_status(timeout=session.timeout))  # fails if the cluster does not respond
    cluster = configuration.load(session.config, session.cluster)
    click.echo(f"Kubernetes control plane is running at {server_of(cluster)}")
    click.echo(f"Steersman's gRPC API is running at {', '.join(cluster.members)}")
    click.echo(f"\nFor its members, leader and revision, use '{program()} cluster status'.")
