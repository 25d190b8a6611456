"""`image list`, `image tag`, `image rollback` and `image remove`."""

from __future__ import annotations

import click

from steersman_cli.commands.apps.image.shared import (
    NAME,
    print_progress,
    print_result,
    registry_of,
    warn_if_hidden,
)
from steersman_cli.framework.output import (
    DATA_FORMATS,
    format_option,
    print_data,
    print_rows,
)
from steersman_cli.framework.session import Session
from steersman_common.clusterimages import transfer
from steersman_common.clusterimages.cluster_registry import StoredImage
from steersman_common.images import namespaces
from steersman_common.images.reference import Reference, parse, short_digest
from steersman_common.text.shell import shell_command


@click.command("list")
@format_option
@click.pass_obj
def list_(session: Session, output: str) -> None:
    """List the images in the cluster's registry.

    \b
    Examples:
      steer image list
    """
    with registry_of(session) as registry:
        images = registry.list()
    if missing := [f"{image.name}:{image.tag}" for image in images if image.missing]:
        print_progress(
            f"Warning: no member that answers has the contents of {', '.join(missing)}. Restore them with "
            "`steer backup restore --all`, load them again, or remove them with `steer image remove`"
        )
    if output in DATA_FORMATS:
        print_data(output, {"images": [stored._asdict() for stored in images]})
        return
    rows = [["NAME", "TAG", "DIGEST", "SIZE", "PUSHED", "BY", "NAMESPACE"]]
    print_rows(rows + [_row(stored) for stored in images])


def _row(stored: StoredImage) -> list[str]:
    name = namespaces.unqualified(parse(f"{stored.name}:{stored.tag}")).familiar.removesuffix(f":{stored.tag}")
    return [
        name,
        stored.tag,
        short_digest(stored.digest),
        "missing" if stored.missing else f"{stored.size / 1e6:.1f} MB",
        stored.pushed,
        stored.by,
        stored.namespace or "<all>",
    ]


@click.command()
@click.argument("source", type=NAME)
@click.argument("name", type=NAME)
@format_option
@click.pass_obj
def tag(session: Session, source: Reference, name: Reference, output: str) -> None:
    """Give an image in the cluster's registry another name or tag.

    \b
    Examples:
      steer image tag web:v1 web:stable
    """
    with registry_of(session) as registry:
        transfer.tag(registry, source, name)
        warn_if_hidden(registry, [name])
    print_result([name], "tagged", output)


@click.command()
@click.argument("name", type=NAME)
@click.option(
    "--to",
    "wanted",
    default="",
    metavar="DIGEST",
    help="Digest of the earlier image, or its first digits.  [default: the previous image]",
)
@format_option
@click.pass_obj
def rollback(session: Session, name: Reference, wanted: str, output: str) -> None:
    """Point a tag back to an image that it had before.

    The registry keeps the last three replaced images of a tag for a week, unless a push needs their space. Running
    containers are not affected. Repeating the command changes nothing.

    \b
    Examples:
      steer image rollback web:v1
      steer image rollback web:v1 --to 3f2a9c41d07b
    """
    if name.digest:
        raise click.UsageError("NAME must be a tag, such as web:v1: give the digest with --to")
    with registry_of(session) as registry:
        history = registry.history(name)
        if history.namespace != namespaces.namespace_of(registry.stored_name(name)):
            command = shell_command("steer image rollback {}", namespaces.unqualified(name).familiar)
            raise click.ClickException(
                f"{name.familiar} is a cluster-wide image: a user who may push those can run `{command}`, without -n"
            )
        digest = history.choose(name, wanted)
        registry.roll_back(name, digest)
        warn_if_hidden(registry, [name])
    if digest == history.digest:
        outcome = f"already points to {short_digest(digest)}"
        if history.kept and not wanted:
            print_progress(f"The tag was rolled back before. {history.describe_kept()}")
    else:
        outcome = f"rolled back to {short_digest(digest)}"
    print_result([name], outcome, output)
    print_progress("Running containers keep their image. To replace them: steer rollout restart TYPE/NAME")


@click.command()
@click.argument("names", type=NAME, nargs=-1, required=True)
@format_option
@click.pass_obj
def remove(session: Session, names: tuple[Reference, ...], output: str) -> None:
    """Remove images from the cluster's registry.

    A tag's earlier images are removed with it. Running containers are not affected.

    \b
    Examples:
      steer image remove web:v1
    """
    with registry_of(session) as registry:
        for name in names:
            registry.remove(name)
    print_result(names, "removed", output)


ls = list_
rm = remove
