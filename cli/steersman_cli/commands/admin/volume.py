"""`volume`: list local volumes, and recover deleted, missing or orphaned data."""

from __future__ import annotations

import sys
from typing import Final

import click

from steersman.client import AsyncClient
from steersman.clock import SystemClock
from steersman.document import Document
from steersman.errors import ApiError
from steersman.types import Node
from steersman_cli.framework.confirmation import confirm, yes_option
from steersman_cli.framework.output import (
    DATA_FORMATS,
    format_option,
    print_data,
    print_line,
    print_outcome,
    print_rows,
    print_warnings,
)
from steersman_cli.framework.progress import on_interrupt, transfer_progress
from steersman_cli.framework.session import Session
from steersman_cli.framework.units import BYTES
from steersman_common.text.shell import shell_command
from steersman_common.volumes.copies import UNCLAIMED, copies_of
from steersman_common.volumes.data import data_id
from steersman_common.volumes.listing import MISSING, Listing, Volume
from steersman_common.volumes.trash import NAMESPACE_UID, PERIOD, read_settings
from steersman_storage.volumes import (
    adoption,
    classchange,
    datacheck,
    deletionchecks,
    hints,
    loss,
    moveplan,
    moving,
    orphaned,
    placement,
    removal,
    replacement,
    trash,
)
from steersman_storage.volumes.listing import list_trash, list_volumes

NO_HINT: Final = "the flag that deletes volumes"  # default of --override-hint: the message then names all such flags

_node_option = click.option("--node", default="", help="Consider only the volumes of this node.")


@click.group()
def volume() -> None:
    """List and move local volumes, and recover deleted, missing or orphaned data.

    \b
    Examples:
      steer volume list
    """


def _listing(session: Session, node: str) -> Listing:
    listing = session.run(lambda client: list_volumes(client, node))
    print_warnings(f"{name} was not searched for orphaned volumes: {reason}" for name, reason in listing.gaps.items())
    return listing


def _visible_listing(session: Session, node: str, *, warn_of_namespace: bool = False) -> Listing:
    """All volumes for an administrator, and the trash of the namespace for other users."""
    try:
        listing = _listing(session, node)
    except ApiError as error:
        if error.reason != "Forbidden":
            raise
        trashed = session.run(lambda client: list_trash(client, session.namespace))
        print_warnings([f"your permissions cover only the trash of the namespace {session.namespace}"])
        return Listing([], {}, [entry for entry in trashed if node in ("", entry.node)])
    if warn_of_namespace and session.explicit_namespace:
        print_warnings(["-n does not filter this list: it shows the volumes of all namespaces"])
    return listing


def _select_from(listing: Listing, name: str, namespace: str, *, orphans_first: bool) -> Volume:
    trashed = orphaned.matching(listing.trash, name, namespace)
    if trashed and not orphaned.matching(listing.volumes, name, namespace):
        raise click.ClickException(
            f"{name} is in the trash: bring it back with `{shell_command('steer volume restore {}', trashed[-1].name)}`"
        )
    return orphaned.select(listing.volumes, name, namespace, orphans_first=orphans_first)


def _resume_replacement(session: Session, name: str) -> None:
    """Finish or roll back an interrupted command that was pointing this volume to another node."""

    def is_named(document: Document) -> bool:  # the context's namespace is known only once the session has connected
        return orphaned.is_named(document, [name], session.namespace)

    session.run(lambda client: replacement.resume(client, is_named))


@volume.command("list")
@_node_option
@format_option
@click.pass_obj
def list_(session: Session, node: str, output: str) -> None:
    """List the local volumes of all namespaces, including trashed, orphaned and missing ones.

    A Trashed volume was deleted and can be restored. Users of one namespace see only its trash.
    An Orphaned volume is on a node's disk but has no PersistentVolume. A Missing volume's data is no longer on its
    node.

    \b
    Examples:
      steer volume list --node node-1
    """
    listing = _visible_listing(session, node, warn_of_namespace=True)
    volumes = [*listing.volumes, *listing.trash]
    if output in DATA_FORMATS:
        print_data(
            output, {"volumes": [hints.report(listing, entry) for entry in volumes], "unsearchedNodes": listing.gaps}
        )
        return
    if not volumes:
        click.echo(f"No local volumes found{f' on {node}' if node else ''}.", err=True)
        return
    columns = ["name", "status", "claim", "node", "capacity", *(("deleted", "expires") if listing.trash else ())]
    records, now = [entry.to_dict() for entry in volumes], SystemClock().now()
    for entry, record in zip(volumes, records, strict=True):
        record |= {
            "data": hints.doubt_about(listing, entry),
            "failover-copy": hints.failover_copy_of(listing, entry, now),
        }
    columns += [column for column in ("data", "failover-copy") if any(record[column] for record in records)]
    rows = [[record.get(column) or "-" for column in columns] for record in records]
    print_rows([[column.upper() for column in columns], *rows])
    for hint in hints.for_listing(listing):
        print_line(hint, err=True)


def _size(context: click.Context, parameter: click.Parameter, text: str) -> str:
    if text and BYTES(text, parameter, context) <= 0:
        raise click.BadParameter("it must be greater than zero")
    return text


@volume.command()
@click.argument("name")
@click.option("--claim", default="", help="The claim to create or bind.  [default: the volume's previous claim]")
@click.option("--size", default="", callback=_size, help="The claim's size, such as 10Gi.  [default: the volume's]")
@_node_option
@format_option
@click.pass_obj
def adopt(session: Session, name: str, claim: str, size: str, node: str, output: str) -> None:
    """Bind an orphaned or released volume to a claim, keeping its data.

    To switch a claim to its copy on another node, such as one that has returned, stop its pods and give both --claim
    and --node. The other claims of these pods are switched too. The replaced copies are kept as orphans.

    \b
    Examples:
      steer volume adopt pvc-3f2a --claim recovered -n shop
      steer volume adopt pvc-3f2a --node node-2 --claim data-db-0 -n shop
    """
    is_explicit = bool(claim and node)
    _resume_replacement(session, name)
    listing = _listing(session, node)
    selected = _select_from(listing, name, session.namespace, orphans_first=True)
    datacheck.check_confirmed(listing, selected)
    namespace, _, previous = selected.claim.rpartition("/")
    if session.explicit_namespace or not namespace:
        namespace = session.namespace
    if not (claim := claim or previous):
        raise click.ClickException(f"the previous claim of {selected.name} is not recorded: specify one with --claim")
    key = f"{namespace}/{claim}"

    async def work(client: AsyncClient) -> tuple[str, list[adoption.Switch]]:
        owner = selected.document.get("metadata", {}).get("annotations", {}).get(NAMESPACE_UID)
        await trash.target_namespace(client, selected.name, namespace, None if session.explicit_namespace else owner)
        if present := await adoption.volume_to_switch(client, listing, selected, key, is_explicit=is_explicit):
            if size:
                print_warnings([f"--size is ignored, because the claim {key} keeps its size"])
            with transfer_progress() as progress:
                return present.name, await adoption.switch(client, selected, key, progress)
        document = await orphaned.adopt(client, selected, namespace, claim, size)
        await datacheck.verify(client, namespace, claim, data_id(document))
        return document["metadata"]["name"], []

    adopted, switches = session.run(work)
    report: Document = {"volume": adopted, "claim": key, "node": selected.node}
    if switches:
        report["switched"] = [switch.to_dict() for switch in switches]
    lines = [line for switch in switches for line in switch.lines()]
    print_outcome(output, report, f"volume/{adopted} adopted by claim {key}", *lines)


@volume.command()
@click.argument("name", metavar="CLAIM|VOLUME")
@click.option("--claim", default="", help="The claim to create.  [default: the deleted claim's name]")
@format_option
@click.pass_obj
def restore(session: Session, name: str, claim: str, output: str) -> None:
    """Bring a deleted volume back from the trash, with a new claim.

    The claim is created in the volume's namespace. An administrator can choose another namespace with -n.

    Exit code 1: the claim was not created, or the volume's node has not confirmed that it still has the data.

    \b
    Examples:
      steer volume restore data -n shop
      steer volume restore shop/data --claim recovered -n rescue
    """

    async def work(client: AsyncClient) -> tuple[Volume, str]:
        trashed = await list_trash(client, session.namespace)
        source = await trash.without_kind(client, trashed, name, session.namespace)
        if not orphaned.matching(trashed, source, session.namespace):
            namespace = (
                session.namespace if session.explicit_namespace else source.rpartition("/")[0] or session.namespace
            )
            if done := await trash.already_restored(client, source, namespace, claim):
                await datacheck.await_confirmation(client, *done.claim.split("/"))
                return done, done.claim
            await trash.check_not_terminating(client, source, session.namespace)
        selected = trash.select(trashed, source, session.namespace)
        key = await trash.restore(client, selected, session.namespace if session.explicit_namespace else "", claim)
        if problem := await datacheck.node_problem(client, selected):
            raise orphaned.VolumeError(
                f"the claim {key} was created, but {problem}, so pods cannot use the data until that node is back. "
                "See `steer volume list`"
            )
        await datacheck.await_confirmation(client, *key.split("/"))
        return selected, key

    selected, key = session.run(work)
    text = f"volume/{selected.name} {'restored' if selected.trashed else 'is already restored'} as claim {key}"
    print_outcome(output, {"volume": selected.name, "claim": key, "node": selected.node}, text)


@volume.command("trash")
@click.option(
    "--period", metavar="DURATION", help="How long to keep deleted volumes, such as 3d or 12h. 0 turns the trash off."
)
@format_option
@click.pass_obj
def trash_(session: Session, period: str | None, output: str) -> None:
    """Show or set how long the cluster keeps the data of deleted volumes.

    The annotation steersman.io/trash-period on a StorageClass overrides this period. Volumes that are already in the
    trash keep their expiration time.

    \b
    Examples:
      steer volume trash --period 72h
    """
    try:
        if period is not None:
            session.run(lambda client: trash.set_period(client, period))
        settings = session.run(read_settings)
    except ApiError as error:
        if error.reason != "Forbidden":
            raise
        raise click.ClickException(
            "the trash period is a setting of the whole cluster, so ask an administrator. `steer volume list` shows "
            f"your namespace's trash, and when each volume expires.\n{error.message}"
        ) from None
    current = settings.metadata.annotations[PERIOD]
    text = "The trash is off. Turn it on with `steer volume trash --period 72h`."
    if current != "0":
        text = f"Deleted volumes stay in the trash for {current}, unless their StorageClass has its own period."
    print_outcome(output, {"period": current}, text)


@volume.command()
@click.argument("name")
@_node_option
@yes_option()
@format_option
@click.pass_obj
def delete(session: Session, name: str, node: str, yes: bool, output: str) -> None:
    """Erase the data of a trashed, orphaned or released volume at once. This cannot be undone.

    The prompt says when this copy may be the newest.

    \b
    Examples:
      steer volume delete pvc-3f2a
    """
    listing = _visible_listing(session, node)
    if orphaned.matching(listing.trash, name, session.namespace):
        session.run(lambda client: trash.check_no_live_claim(client, name, session.namespace))
        unclaimed = [entry for entry in listing.volumes if entry.status in UNCLAIMED]
        selected = trash.select([*listing.trash, *unclaimed], name, session.namespace)
    else:
        selected = _select_from(listing, name, session.namespace, orphans_first=True)
    if selected.trashed or selected.status in UNCLAIMED:
        deletionchecks.check_unused(listing, selected)
        place = f"{selected.path} on {selected.node or 'the shared storage'}"
        print_warnings(filter(None, [copies_of(listing, selected).warning]))
        confirm(f"Delete the {selected.status.lower()} data in {place}?", yes=yes)
    session.run(lambda client: (trash.erase if selected.trashed else orphaned.delete)(client, selected))
    session.run(lambda client: deletionchecks.check_erased(client, selected))
    print_outcome(output, {"volume": selected.name, "node": selected.node}, f"volume/{selected.name} deleted")


@volume.command("accept-loss")
@click.argument("name", metavar="CLAIM|VOLUME")
@click.option("--to", "target", default="", help="The new node, if the volume's node has left the cluster.")
@format_option
@click.pass_obj
def accept_loss(session: Session, name: str, target: str, output: str) -> None:
    """Continue with an empty volume when a claim's data is missing.

    The claim is kept, and the pods that wait for it start. Nothing is deleted.

    \b
    Examples:
      steer volume accept-loss data -n shop --to node-2
    """
    _resume_replacement(session, name)
    listing = _listing(session, "")
    selected = _select_from(listing, name, session.namespace, orphans_first=False)
    if selected.status == MISSING:
        print_warnings(hints.other_copies(listing, selected))
    occupied = {entry.node for entry in (*listing.volumes, *listing.trash) if entry.path == selected.path}
    occupied.discard(selected.node)

    def warn(warning: str) -> None:
        print_warnings([warning])

    node = session.run(lambda client: loss.accept_loss(client, selected, warn, target or None, occupied))
    text = f"volume/{selected.name} of claim {selected.claim} starts empty{f' on {node}' if node else ''}"
    print_outcome(output, {"volume": selected.name, "claim": selected.claim, "node": node}, text)


@volume.command()
@click.argument("names", metavar="[CLAIM|VOLUME]...", nargs=-1)
@click.option("--from", "source", default="", metavar="NODE", help="Move all volumes of this node.")
@click.option(
    "--to", "target", default="", metavar="NODE", help="The new node.  [default: one on which the pods can run]"
)
@click.option("--class", "storage_class", default="", metavar="CLASS", help="The claims' new storage class.")
@click.option("--size", default="", callback=_size, help="With --class: the new size.  [default: the claim's]")
@format_option
@click.pass_obj
@on_interrupt(
    "No data was lost: each volume is complete in its old place or in its new place. `steer volume list` shows where, and "
    "any orphaned copy. Run the command again to move the rest."
)
def move(
    session: Session, names: tuple[str, ...], source: str, target: str, storage_class: str, size: str, output: str
) -> None:
    """Move volumes with their data to another node, or to another storage class. The claims keep their names.

    No pod may use the volumes meanwhile. If one does, the command says how to stop it without deleting its claim. Move
    all claims of a pod together. Without --to, they go to a node on which the pod can be scheduled, and nothing moves
    if there is none. A replicated volume prefers its failover copy's node, because that sends only the last changes.

    A disk image becomes a directory, unless the volume is reserved, replicated or a block volume. To convert it where
    it is, name its own node with --to. That node's disk needs space for a copy of the files.

    With --class, the data stays on its node unless you add --to, and that disk needs space for a copy too.

    The directory of a Compose bind mount is only read. Its claim gets a volume of its own, and the directory stays.

    \b
    Examples:
      steer volume move data-db-0 --to node-2
      steer volume move --from node-1
      steer volume move data -n shop --class replicated --size 20Gi
    """
    if size and not storage_class:
        raise click.UsageError("--size needs --class. To expand a claim, raise its request with `steer patch pvc`")
    if storage_class:
        if source or not names:
            raise click.UsageError("with --class, name the claims to move, and no node with --from")
        _change_class(session, names, classchange.Request(storage_class, size or None, target or None), output)
        return
    if bool(names) == bool(source):
        raise click.UsageError("name the claims to move, or a node with --from")
    with transfer_progress() as progress:
        session.run(lambda client: classchange.resume(client, names, session.namespace, progress))
        resumed = session.run(lambda client: moving.resume(client, names, session.namespace, source, progress))
    listing = _listing(session, source)
    volumes = listing.volumes

    async def move_all(client: AsyncClient) -> dict[str, list[dict[str, str]]]:
        selected = [
            orphaned.select(volumes, name, session.namespace, orphans_first=False) for name in dict.fromkeys(names)
        ]
        nodes = {node.name: node for node in (await client.list(Node)).items}
        if source:
            placement.ready_node(nodes, source)
            if source in listing.unsearched and not volumes:
                raise orphaned.VolumeError(f"cannot list the volumes of {source}: {listing.unsearched[source]}")
            selected = [entry for entry in volumes if not entry.is_being_deleted]
        result: dict[str, list[dict[str, str]]] = {"moved": [], "unchanged": [], "failed": []}
        for entry in resumed:
            origin = moving.moved_from(entry.document)
            result["moved"].append({"volume": entry.name, "claim": entry.claim, "from": origin, "to": entry.node})
        finished = {entry.name for entry in resumed if target in ("", entry.node)}
        selected = [entry for entry in selected if entry.name not in finished]
        plan = await moveplan.plan_moves(client, selected, target or None)
        print_warnings(plan.warnings)
        with transfer_progress() as progress:
            for entry in selected:
                obstacle = next((reason for other, reason in plan.obstacles if other is entry), None)
                node = target if obstacle else plan.nodes.get(entry.name, target)
                report = {"volume": entry.name, "claim": entry.claim, "from": entry.node, "to": node}
                if obstacle:
                    result["failed"].append(report | {"reason": obstacle})
                    continue
                try:
                    if entry.name not in plan.nodes:
                        datacheck.check_confirmed(listing, entry)
                    elif entry.node == node:
                        await moving.convert(client, entry, progress)
                    else:
                        await moving.move(client, entry, nodes[node], progress)
                    result["moved" if entry.name in plan.nodes else "unchanged"].append(report)
                except orphaned.VolumeError as error:
                    result["failed"].append(report | {"reason": str(error)})
        return result

    result = session.run(move_all)
    if output in DATA_FORMATS:
        print_data(output, result)
    else:
        for report in result["moved"]:
            if report["from"] == report["to"]:
                print_line(f"volume/{report['volume']} is now a directory on {report['to']}")
            else:
                print_line(f"volume/{report['volume']} moved from {report['from']} to {report['to']}")
        for report in result["unchanged"]:
            print_line(f"volume/{report['volume']} is already on {report['to']}")
        if not any(result.values()):
            click.echo(f"No local volumes found on {source}.", err=True)
    for report in result["failed"]:
        print_line(f"error: moving {report['claim'] or report['volume']} failed: {report['reason']}", err=True)
    sys.exit(1 if result["failed"] else 0)


def _change_class(session: Session, names: tuple[str, ...], request: classchange.Request, output: str) -> None:
    result: dict[str, list[dict[str, str]]] = {"moved": [], "unchanged": [], "failed": []}

    async def change_all(client: AsyncClient) -> None:
        with transfer_progress() as progress:
            await moving.resume(client, names, session.namespace, "", progress)
            await classchange.resume(client, names, session.namespace, progress)
            volumes = (await list_volumes(client)).volumes
            selected = [orphaned.select(volumes, name, session.namespace, orphans_first=False) for name in names]
            for entry in {entry.name: entry for entry in selected}.values():
                report = {"claim": entry.claim, "class": request.storage_class}
                try:
                    node = await classchange.change(client, entry, request, progress)
                    result["moved" if node else "unchanged"].append(report)
                except orphaned.VolumeError as error:
                    result["failed"].append(report | {"reason": str(error)})

    session.run(change_all)
    if output in DATA_FORMATS:
        print_data(output, result)
    else:
        for report in (*result["moved"], *result["unchanged"]):
            print_line(f"claim {report['claim']} has the class {report['class']}")
    for report in result["failed"]:
        print_line(f"error: moving {report['claim']} failed: {report['reason']}", err=True)
    sys.exit(1 if result["failed"] else 0)


@volume.command("check-removal")
@click.argument("node")
@click.option("--override-hint", default=NO_HINT, hidden=True)
@click.option("--host-has-no-volumes", is_flag=True, hidden=True)  # the playbook has searched the host
@format_option
@click.pass_obj
def check_removal(session: Session, node: str, override_hint: str, host_has_no_volumes: bool, output: str) -> None:
    """Check whether a node's disk can be erased without losing volumes.

    The exit code is 1 if data would be lost, including the node's trash. It is also 1 if the node cannot tell, because
    it is off or deleted, or a disk is not mounted. A failover copy counts unless its volume's node confirms the data.

    \b
    Examples:
      steer volume check-removal node-1
    """
    listing = session.run(lambda client: list_volumes(client, node))
    override = "" if override_hint == NO_HINT else override_hint
    refusal = removal.refusal(node, listing, override, host_has_no_volumes=host_has_no_volumes)
    if output in DATA_FORMATS:
        print_data(output, {"node": node, "removable": not refusal, "message": refusal})
    else:
        print_line(refusal or f"{node} has no volumes with data", err=bool(refusal))
    sys.exit(1 if refusal else 0)
