"""Builds the kustomizations of `-k` with the user's own kustomize or kubectl."""

from __future__ import annotations

import subprocess

import click


class Kustomization(str):
    """The directory or URL of `-k`. Commands receive it in the place of the files of `-f`."""

    __slots__ = ()

    def build(self) -> bytes:
        """Return the manifests. The program prints its own warnings and errors. Raises click.ClickException."""
        import shutil  # noqa: PLC0415 - slow to import, and every command with -f loads this module

        for name, verb in (("kustomize", "build"), ("kubectl", "kustomize")):
            if program := shutil.which(name):
                result = subprocess.run([program, verb, "--", self], stdout=subprocess.PIPE, check=False)
                if result.returncode:
                    raise click.ClickException(f"`{name} {verb} {self}` failed with exit code {result.returncode}")
                return result.stdout
        raise click.ClickException(
            "-k needs kustomize or kubectl on the PATH. To install kubectl, see https://kubernetes.io/docs/tasks/tools/"
        )
