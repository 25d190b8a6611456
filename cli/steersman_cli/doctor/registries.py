"""Whether this machine can pull an image, with its proxy variables, registry configuration and `docker login`.

This is the only check that contacts an outside host. It asks for the manifest with HEAD, which does not count as a pull.
"""

from __future__ import annotations

from typing import Final

from steersman_common.checks.findings import Finding, error, ok
from steersman_common.images import logins
from steersman_common.images.errors import Cause, RegistryError
from steersman_common.images.hosts import DEFAULT_DIRECTORIES, Hosts
from steersman_common.images.reference import Reference
from steersman_common.images.remote import RemoteImage
from steersman_common.text.shell import shell_command

CHECK: Final = "registry"


def check(image: Reference) -> Finding:
    login = logins.lookup(f"{image.domain}/{image.path}")
    credentials = [logins.Credentials.of(*login)] if login else []
    try:
        with RemoteImage.of(image, Hosts(DEFAULT_DIRECTORIES), credentials, impatient=True) as remote:
            remote.resolve(image.target)
    except RegistryError as problem:
        return error(CHECK, f"{image}: {problem}", fix(problem, image.domain))
    return ok(CHECK, f"{image} is available to this machine")


def fix(problem: RegistryError, registry: str) -> str:
    directory = (DEFAULT_DIRECTORIES[0] / registry).as_posix()
    use_proxy = "if this network needs a proxy: export HTTPS_PROXY=http://PROXY:PORT"
    match problem.cause:
        case Cause.DNS:
            return f"check the registry's name and this machine's DNS server; {use_proxy}"
        case Cause.UNREACHABLE:
            return f"check this machine's connection and firewall; {use_proxy}"
        case Cause.PROXY:
            return f'correct HTTPS_PROXY, or bypass the proxy: export NO_PROXY="$NO_PROXY,{registry}"'
        case Cause.UNKNOWN_CA:
            return shell_command("sudo install -D -m 644 YOUR_CA.crt {}/ca.crt", directory)
        case Cause.PLAIN_HTTP:
            return shell_command(
                "echo {} | sudo install -D -m 644 /dev/stdin {}/hosts.toml", f'server = "http://{registry}"', directory
            )
        case Cause.TLS:
            return "check this machine's clock, and the registry's certificate"
        case Cause.RATE_LIMIT:
            return shell_command("docker login {}", registry) + "  # accounts have a higher limit"
        case _ if problem.denied:
            return f"check the image's name and tag; if it is private: {shell_command('docker login {}', registry)}"
        case _:
            return "try again later; if the message names a file, correct it"
