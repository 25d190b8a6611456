"""`steer ingress`. The check runs the control plane's own translation, so it needs the full installation."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import Any, Final

import click
import msgspec
import yaml

from steersman import ApiError, AsyncClient
from steersman.document import annotations_of
from steersman.types import ConfigMap, KubeObject, ObjectMeta
from steersman.types.ingress import Ingress
from steersman_cli.framework.groups import LazyGroup
from steersman_cli.framework.manifests import Manifest, files_option, read_manifests, recursive_option
from steersman_cli.framework.output import DATA_FORMATS, format_option, print_data, print_line
from steersman_cli.framework.servers import require_servers
from steersman_cli.framework.session import Session
from steersman_common import foreign
from steersman_common.checks.ingress import BROKEN, DIFFERENT, IGNORED, Difference, from_finding
from steersman_common.components import conflicts, switches
from steersman_common.foreign.findings import COREDNS
from steersman_common.foreign.values import TRAEFIK_CONTROLLER
from steersman_common.notfound import ignoring
from steersman_common.wellknown import NGINX_CONTROLLER

CONTROLLERS: Final = (NGINX_CONTROLLER, TRAEFIK_CONTROLLER)
NGINX_CONFIG: Final = "ingress-nginx/ingress-nginx-controller"
HEADER_KEYS: Final = ("add-headers", "proxy-set-headers")  # settings that name another ConfigMap
RELATED_KINDS: Final = ("Service", "NetworkPolicy", "HelmChartConfig")
VIEWS: Final[dict[str, type[KubeObject]]] = {"Ingress": Ingress, "ConfigMap": ConfigMap}


@click.group(cls=LazyGroup)
def ingress() -> None:
    """Work with Ingresses.

    \b
    Examples:
      steer ingress check -f manifests/ -R
    """


@ingress.command()
@files_option
@recursive_option
@click.option(
    "--nginx-config",
    default=NGINX_CONFIG,
    show_default=True,
    metavar="NAMESPACE/NAME",
    help="The ConfigMap of ingress-nginx, in the cluster or in the files.",
)
@format_option
@click.pass_obj
def check(session: Session, files: tuple[str, ...], recursive: bool, nginx_config: str, output: str) -> None:
    """Report what would differ after moving Ingresses from ingress-nginx or Traefik.

    Reads the Ingresses of all namespaces, or with -f those in files. It changes nothing, and -f needs no cluster. The exit
    code is 1 if requests would fail or a setting would be ignored. It also reports the settings for Traefik, MetalLB and
    k3s in other objects. See docs/reference/ingress-nginx.md and docs/reference/k3s.md.

    \b
    Examples:
      steer ingress check -f manifests/ -R
      steer --kubeconfig old.yaml ingress check
      steer ingress check -f - -o json
    """
    require_servers("steer ingress check")
    rules = import_module("steersman_control.ingress.differences")
    if files:
        manifests = read_manifests(files, recursive=recursive)
    else:
        manifests = session.run(lambda client: _from_cluster(client, nginx_config))
    objects = list(_typed(manifests))
    config_maps = {obj.key: obj for obj, _ in objects if isinstance(obj, ConfigMap)}
    if nginx_config != NGINX_CONFIG and nginx_config not in config_maps:
        raise click.ClickException(f"the ConfigMap {nginx_config} was not found: check --nginx-config")
    classes = _nginx_classes(manifests)
    ingresses = [obj for obj, _ in objects if isinstance(obj, Ingress)]
    served = [obj for obj in ingresses if rules.served_by_nginx(obj, classes)]
    findings: list[Difference] = rules.differences(
        served, config_maps.get(nginx_config), lambda key: config_maps[key].data if key in config_maps else None
    )
    sources = {id(obj): source for obj, source in objects}
    rows = [_row(finding, sources.get(id(finding.obj), "")) for finding in findings]
    rows += _foreign_rows(manifests)
    rows += _behind_traefik(manifests, served)
    skipped = [obj.key for obj in ingresses if not rules.served_by_nginx(obj, classes)]
    config = nginx_config if nginx_config in config_maps else None
    if output in DATA_FORMATS:
        print_data(output, {"checked": len(served), "skipped": skipped, "nginxConfig": config, "differences": rows})
    else:
        _print(rows, len(served), skipped, config)
    if any(row["severity"] != DIFFERENT for row in rows):
        raise SystemExit(1)


async def _from_cluster(client: AsyncClient, nginx_config: str) -> list[Manifest]:
    async def config_map(key: str) -> list[dict[str, Any]]:
        namespace, _, name = key.rpartition("/")
        with ignoring("NotFound"):
            return [{"kind": "ConfigMap", **await client.get("v1/ConfigMap", name, namespace)}]
        return []

    documents = await config_map(nginx_config)
    for key in [key for main in documents for name in HEADER_KEYS if (key := (main.get("data") or {}).get(name))]:
        documents += await config_map(key)
    with ignoring("NotFound", "Forbidden"):
        documents.append({"kind": "Namespace", **await client.get("v1/Namespace", "kube-system")})
    for kind in ("Ingress", "IngressClass"):
        documents += [{"kind": kind, **item} for item in await client.list(f"networking.k8s.io/v1/{kind}", "")]
    for info in await client.kinds():
        if info.kind in RELATED_KINDS or info.api_version.startswith("traefik."):
            try:
                items = await client.list(f"{info.api_version}/{info.kind}", "")
            except ApiError as error:
                if error.reason != "Forbidden":
                    raise
                click.echo(f"Warning: {info.plural} were not checked: {error}", err=True)
                continue
            documents += [{"apiVersion": info.api_version, "kind": info.kind, **item} for item in items]
    return [Manifest(document, "") for document in documents]


def _behind_traefik(manifests: Iterable[Manifest], served: Iterable[Ingress]) -> Iterator[dict[str, Any]]:
    """Report the Ingresses that a Steersman cluster has closed beside its Traefik."""
    for manifest in manifests:
        if (manifest.document["kind"], manifest.name) != ("Namespace", "kube-system"):
            continue
        closed = switches.read(switches.INGRESS, annotations_of(manifest.document)).closed
        for ingress in served:
            if switches.short_uid(ingress.uid) in closed:
                yield _row(Difference(ingress, BROKEN, "", conflicts.BEHIND_TRAEFIK.message), "")


def _foreign_rows(manifests: Iterable[Manifest]) -> Iterator[dict[str, Any]]:
    """Report the settings for other projects, such as Traefik or MetalLB, in objects other than Ingresses.

    IngressClasses and Traefik's own Service are skipped.
    """
    for manifest in manifests:
        kind = manifest.document["kind"]
        if kind in ("Ingress", "IngressClass") or (kind, manifest.name) == ("Service", "traefik"):
            continue
        namespace = (manifest.document.get("metadata") or {}).get("namespace") or ""
        obj = KubeObject(metadata=ObjectMeta(name=manifest.name, namespace=namespace))
        for finding in foreign.problems(manifest.document):
            if manifest.source or finding.project != COREDNS:  # every cluster has the Service kube-dns
                yield _row(from_finding(obj, finding), manifest.source, kind)


def _typed(manifests: Iterable[Manifest]) -> Iterator[tuple[KubeObject, str]]:
    """The Ingresses and ConfigMaps, each with its file."""
    for manifest in manifests:
        document = manifest.document
        view = VIEWS.get(document["kind"])
        if view is None:
            continue
        location = f"{manifest.source}: {view.KIND} {manifest.name}"
        if document.get("apiVersion", view.API_VERSION) != view.API_VERSION:
            raise click.ClickException(f"{location}: {document['apiVersion']} is not served: use {view.API_VERSION}")
        document = _without_nulls(document)
        document["metadata"] = {"namespace": "default", **document.get("metadata", {})}
        try:
            yield view.from_dict(document), manifest.source
        except msgspec.ValidationError as error:
            raise click.ClickException(f"{location}: {error}") from None


def _without_nulls(value: Any) -> Any:
    """Drop null fields, as the API server does. Charts often leave `annotations:` empty."""
    if isinstance(value, dict):
        return {key: _without_nulls(item) for key, item in value.items() if item is not None}
    return list(map(_without_nulls, value)) if isinstance(value, list) else value


def _nginx_classes(manifests: Iterable[Manifest]) -> set[str]:
    """The classes whose controller is ingress-nginx or Traefik."""
    classes = (manifest for manifest in manifests if manifest.document["kind"] == "IngressClass")
    return {entry.name for entry in classes if (entry.document.get("spec") or {}).get("controller") in CONTROLLERS}


def _row(finding: Difference, source: str, kind: str = "") -> dict[str, Any]:
    obj = finding.obj
    kind = kind or (obj.KIND if obj is not None else "")
    return {
        "severity": finding.severity,
        "object": f"{kind} {obj.key}" if obj is not None else None,
        "file": source or None,
        "line": _line(source, kind, obj.name, finding.key) if obj is not None else None,
        "key": finding.key or None,
        "message": finding.message,
    }


def _line(source: str, kind: str, name: str, key: str) -> int | None:
    """The line of a key or value within an object's document, or else the document's first line."""
    with suppress(OSError, UnicodeError, yaml.YAMLError):  # a URL, or standard input
        for document in yaml.compose_all(Path(source).read_text(encoding="utf-8"), yaml.SafeLoader):
            lines = {scalar.value: scalar.start_mark.line + 1 for scalar in reversed(list(_scalars(document, set())))}
            if lines.keys() >= {kind, name, key or name}:
                return int(lines[key] if key else document.start_mark.line + 1)
    return None


def _scalars(node: yaml.Node, seen: set[int]) -> Iterator[yaml.ScalarNode]:
    if isinstance(node, yaml.ScalarNode):
        yield node
    elif id(node) not in seen:  # an alias is the same node again
        seen.add(id(node))
        for child in node.value:
            for part in child if isinstance(child, tuple) else (child,):
                yield from _scalars(part, seen)


def _print(rows: list[dict[str, Any]], checked: int, skipped: list[str], config: str | None) -> None:
    for row in rows:
        location = ":".join(str(part) for part in (row["file"], row["line"]) if part)
        print_line(
            ": ".join(filter(None, (location, row["severity"], row["object"] or "all Ingresses", row["message"])))
        )
    if skipped:
        print_line(f"Not checked, because they have another class: {', '.join(skipped)}")
    if config is None:
        print_line("The global settings were not checked: name the ConfigMap of ingress-nginx with --nginx-config.")
    counts = Counter(row["severity"] for row in rows)
    summary = ", ".join(f"{counts[severity]} {severity}" for severity in (BROKEN, IGNORED, DIFFERENT))
    print_line(f"Ingresses checked: {checked}. Findings: {summary}.")
