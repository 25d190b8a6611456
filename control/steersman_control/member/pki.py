"""`steer-control pki`, which creates and changes the cluster's certificates and keys on a control host."""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import click

from steersman.clock import SystemClock, rfc3339
from steersman_common import strictpath
from steersman_control.ca import files, rotation
from steersman_control.ca.certificates import CertificateError, load_certificate
from steersman_control.member.offline import fail

_dir_option = partial(click.option, "--dir", "folder", required=True, type=click.Path(path_type=Path))
_copy_to_option = partial(
    click.option, "--copy-to", multiple=True, type=click.Path(path_type=Path, exists=True, file_okay=False)
)


@click.group()
def pki() -> None:
    """Create and manage the cluster's certificates and keys.

    \b
    Examples:
      # Create a CA and an administrator's certificate
      steer-control pki init --dir ca
      steer-control pki user --dir users --ca-dir ca --name admin --group system:masters
    """


@pki.command("init")
@_dir_option(help="Directory to write the CA to.")
def pki_init(folder: Path) -> None:
    """Create the cluster CA (ca.crt and ca.key) and the first encryption key.

    \b
    Examples:
      steer-control pki init --dir ca
    """
    authority = _attempt(lambda: files.create_ca(folder, SystemClock()))
    click.echo(f"created the CA in {folder}: {authority.hash}")


@pki.command("member")
@_dir_option(help="Directory to write the certificate and key to.")
@click.option("--ca-dir", required=True, type=click.Path(path_type=Path), help="Directory with ca.crt and ca.key.")
@click.option("--name", required=True, help="Name of the member.")
@click.option(
    "--address",
    "addresses",
    multiple=True,
    help="Host name or IP address of the member, added to the certificate. Repeatable.",
)
def pki_member(folder: Path, ca_dir: Path, name: str, addresses: tuple[str, ...]) -> None:
    """Create a member's certificate (member.crt and member.key).

    The CA and the encryption keys are copied into the same directory. Pass it to `steer-control run` as --pki-dir.

    \b
    Examples:
      steer-control pki member --dir pki --ca-dir ca --name control-1 --address 10.0.0.11
    """
    _attempt(lambda: files.create_member(folder, ca_dir, name, addresses, SystemClock()))
    click.echo(f"created the certificate of member {name} in {folder}")


@pki.command("user")
@_dir_option(help="Directory to write the certificate and key to.")
@click.option("--ca-dir", required=True, type=click.Path(path_type=Path), help="Directory with ca.crt and ca.key.")
@click.option("--name", required=True, help="Name of the user.")
@click.option(
    "--group", "groups", multiple=True, help="Group of the user. Repeatable. The group system:masters has full access."
)
def pki_user(folder: Path, ca_dir: Path, name: str, groups: tuple[str, ...]) -> None:
    """Create a user's certificate (NAME.crt and NAME.key).

    \b
    Examples:
      steer-control pki user --dir users --ca-dir ca --name alice --group developers
    """
    _attempt(lambda: files.create_user(folder, ca_dir, name, groups, SystemClock()))
    click.echo(f"created the certificate of user {name} in {folder}")


@pki.command("renew")
@click.argument("certificate", type=click.Path(path_type=Path, exists=True, dir_okay=False))
@click.option(
    "--ca-dir",
    type=click.Path(path_type=Path),
    help="Directory with ca.crt and ca.key, such as a member's --pki-dir.  [default: the certificate's directory]",
)
@click.option("-o", "--output", type=click.Choice(["text", "json"]), default="text", help="Output format.")
def pki_renew(certificate: Path, ca_dir: Path | None, output: str) -> None:
    """Renew a user's certificate for a year, even if it has expired.

    The name, groups and key stay the same.

    \b
    Examples:
      steer-control pki renew users/alice.crt --ca-dir ca
    """
    if ca_dir is None and not strictpath.exists(files.PkiFolder(certificate.parent).ca_key):
        fail(f"{certificate.parent} has no ca.key: run this on a control host, with --ca-dir set to its --pki-dir")
    renewed = _attempt(lambda: files.renew_user(certificate, ca_dir or certificate.parent, SystemClock()))
    expires = load_certificate(renewed, str(certificate)).not_valid_after_utc
    if output == "json":
        click.echo(json.dumps({"certificate": str(certificate), "expires": rfc3339(expires)}))
    else:
        click.echo(f"{certificate} is valid until {expires:%Y-%m-%d}")
        click.echo("If your kubeconfig holds a copy of it, update that with `steer kubeconfig --merge`.")


@pki.command("encryption-key")
@_dir_option(help="Directory with the CA and the key file.")
@click.option("--rotate", is_flag=True, help="Add a new active key. The old keys can still decrypt.")
@click.option(
    "--drop",
    default="",
    metavar="ID",
    help="Remove an old key that no member needs. Older snapshots still do, so save a copy of the key file first.",
)
@_copy_to_option(help="Also copy the key file to this member's --pki-dir. Repeatable.")
def pki_encryption_key(folder: Path, rotate: bool, drop: str, copy_to: tuple[Path, ...]) -> None:
    """Create, rotate, drop or list the keys that encrypt Secrets.

    Every member needs the same encryption-keys.json in its --pki-dir, and reloads it within seconds when it
    changes. After a rotation, run `steer cluster rotate-encryption` to re-encrypt the stored data.

    \b
    Examples:
      # Add a new active key, and copy the key file to a member
      steer-control pki encryption-key --dir ca --rotate --copy-to pki
    """
    keys = _attempt(lambda: files.change_keys(folder, copy_to, rotate=rotate, drop=drop))
    for number, key in enumerate(keys):
        click.echo(f"{key.id} {'encrypts' if not number else 'decrypts'}")


@pki.command("service-account-key")
@_dir_option(help="Directory with the CA and the key file.")
@click.option("--rotate", is_flag=True, help="Add a new signing key. Tokens signed by the old keys stay valid.")
@_copy_to_option(help="Also copy the key file to this member's --pki-dir. Repeatable.")
def pki_service_account_key(folder: Path, rotate: bool, copy_to: tuple[Path, ...]) -> None:
    """Rotate or list the keys that sign service account tokens.

    Without a key file, every member derives the same key from the CA key. Members reload the file when it changes.

    \b
    Examples:
      # Add a new signing key, and copy the key file to a member
      steer-control pki service-account-key --dir ca --rotate --copy-to pki
    """
    for number, key in enumerate(_attempt(lambda: files.change_account_keys(folder, copy_to, rotate=rotate))):
        click.echo(f"{key} {'signs' if not number else 'verifies'}")


@pki.command("rotate-ca")
@click.argument("step", type=click.Choice(["start", "switch", "finish"]))
@_dir_option(help="Directory with ca.crt and ca.key.")
@_copy_to_option(help="Also update this member's --pki-dir. Repeatable.")
@click.option(
    "--force", is_flag=True, help="Finish less than an hour after the switch, which invalidates pods' tokens."
)
@click.option("-o", "--output", type=click.Choice(["text", "json"]), default="text", help="Output format.")
def pki_rotate_ca(step: rotation.Step, folder: Path, copy_to: tuple[Path, ...], force: bool, output: str) -> None:
    """Replace the cluster's CA without downtime, in three steps.

    `start` adds a new CA to the trusted ones, `switch` signs with it, and `finish` removes the old CA. After each
    step, give every member the changed files and restart the members one at a time.

    \b
    Examples:
      steer-control pki rotate-ca start --dir ca
    """
    _attempt(lambda: rotation.rotate(step, folder, copy_to, SystemClock(), force=force))
    signer = files.PkiFolder(folder).authority(SystemClock()).hash
    if output == "json":
        click.echo(json.dumps({"step": step, "caHash": signer}))
        return
    click.echo(f"{step} done in {folder}: the signing CA is {signer}")
    click.echo("Update and restart every member, one at a time (`ansible-playbook site.yml` does that).")
    if step != "finish":
        click.echo("Then run `steer cluster ca --wait 5m` before the next step.")


@pki.command("hash")
@_dir_option(help="Directory with ca.crt and ca.key.")
def pki_hash(folder: Path) -> None:
    """Print the CA's hash, for `steer-node run --ca-hash`.

    \b
    Examples:
      steer-control pki hash --dir ca
    """
    click.echo(_attempt(lambda: files.PkiFolder(folder).authority(SystemClock()).hash))


def _attempt(action: Callable[[], Any]) -> Any:
    try:
        return action()
    except CertificateError as error:
        fail(error)
