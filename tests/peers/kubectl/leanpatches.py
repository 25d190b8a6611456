"""Compares the patches that `kubectl apply` computes from the lean and from the full OpenAPI document.

    python -m tests.peers.kubectl.leanpatches [--seed N] [--kubectl PROGRAM]... MANIFEST...

Each object was applied earlier, has since drifted in the cluster, and is now applied with changes. A server on loopback
holds the drifted objects and records the patches. It gets discovery and the documents from a test cluster, which has the
manifests' CustomResourceDefinitions.
"""

from __future__ import annotations

import argparse
import copy
import json
import random
import subprocess
import sys
import tempfile
import threading
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from steersman import _https, config
from steersman._manifestfiles import read_objects
from steersman.document import Document
from steersman.testing import Cluster, local_cluster
from steersman_common.changes import LAST_APPLIED
from steersman_control.api.rest import openapi_lean

PREFIX = "compared-"
LEAN = {"User-Agent": f"kubectl/v{max(openapi_lean.COMPARED)}.0", openapi_lean.COMMAND_HEADER: "kubectl apply"}
CHANGE = 0.12  # the chance of each kind of change, at each place


def changed(value, chance: random.Random):
    """Return a copy in which values are changed, removed or null, and the items of lists are added or reordered."""
    if isinstance(value, dict):
        result = {key: changed(item, chance) for key, item in value.items() if chance.random() > CHANGE / 2}
        return {key: None if chance.random() < CHANGE / 8 and key != "name" else item for key, item in result.items()}
    if isinstance(value, list):
        items = [changed_item(item, chance) for item in value if chance.random() > CHANGE]
        if value and chance.random() < CHANGE * 2:
            items.append(renamed(chance.choice(value), chance))
        if chance.random() < CHANGE * 2:
            chance.shuffle(items)
        return items
    return renamed(value, chance) if chance.random() < CHANGE else value


def changed_item(item, chance: random.Random):
    """A list's item keeps its scalar fields, because one of them may be its merge key."""
    if not isinstance(item, dict):
        return changed(item, chance)
    return {key: field for key, field in item.items() if not isinstance(field, dict | list)} | {
        key: field for key, field in changed(item, chance).items() if field is not None
    }


def renamed(value, chance: random.Random):
    match value:
        case bool():
            return not value
        case int():
            return value + chance.randrange(1, 1000)
        case str():
            return f"{value}{chance.randrange(1000)}"
        case dict():
            return {key: renamed(item, chance) for key, item in value.items()}
    return value


def versions_of(original: Document, name: str, chance: random.Random) -> tuple[Document, Document]:
    """Return an object as the cluster has it, and as it is applied now."""

    def named(document: Document) -> Document:
        metadata = {key: value for key, value in (document.get("metadata") or {}).items() if key != "generateName"}
        metadata |= {"name": name, "namespace": "default"}
        return document | {"apiVersion": original["apiVersion"], "kind": original["kind"], "metadata": metadata}

    live = named(changed(original, chance))
    live["metadata"]["annotations"] = {LAST_APPLIED: json.dumps(named(original))}
    return live, named(changed(copy.deepcopy(original), chance))


@contextmanager
def recorder(cluster: Cluster, live: dict[str, Document], *, lean: bool) -> Iterator[tuple[str, dict[str, bytes]]]:
    """Yield a server's URL, and what it has recorded: each patch by its object's name, and each document by its URL."""
    settings = config.load(cluster.kubeconfig)
    tls = urllib.request.HTTPSHandler(context=_https.tls_context(settings))
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
    recorded: dict[str, bytes] = {}

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        @property
        def name(self) -> str:
            return self.path.partition("?")[0].rpartition("/")[2]

        def do_GET(self) -> None:
            if self.name in live:
                self.answer(json.dumps(live[self.name]).encode())
                return
            headers = {"Accept": self.headers["Accept"]} | (LEAN if lean else {})
            with opener.open(urllib.request.Request(settings.server + self.path, headers=headers)) as response:
                body = response.read()
                if self.path.startswith("/openapi/v3/"):
                    recorded[self.path] = body
                self.answer(body, response.headers["Content-Type"])

        def do_PATCH(self) -> None:
            patch = self.rfile.read(int(self.headers["Content-Length"]))
            recorded[self.name] = f"{self.path} {self.headers['Content-Type']} ".encode() + patch
            self.answer(json.dumps(live[self.name]).encode())

        def answer(self, body: bytes, media_type: str = "application/json") -> None:
            self.send_response(200)
            self.send_header("Content-Type", media_type)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_arguments: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", recorded
        finally:
            server.shutdown()


def patches(cluster: Cluster, kubectl: str, pairs: Sequence[tuple[Document, Document]], *, lean: bool) -> dict:
    """Apply the objects. Return the patches by name, and kubectl's output."""
    live = {document["metadata"]["name"]: document for document, _ in pairs}
    with tempfile.TemporaryDirectory() as directory, recorder(cluster, live, lean=lean) as (url, recorded):
        Path(directory, "config").write_text("")
        Path(directory, "objects.json").write_text("\n".join(json.dumps(document) for _, document in pairs))
        command = [kubectl, "--kubeconfig=config", f"--server={url}", "--cache-dir=cache", "apply", "-f=objects.json"]
        done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
    documents = [body for key, body in recorded.items() if not key.startswith(PREFIX)]
    assert documents, done.stderr
    assert all((b'"description":"' not in body) == lean for body in documents)
    result = {key: body.decode() for key, body in recorded.items() if key.startswith(PREFIX)}
    return result | {"output": done.stdout, "errors": done.stderr.replace(url, "")}


def generated(cluster: Cluster, documents: Sequence[Document], seed: int) -> list[tuple[Document, Document]]:
    """Return the two versions of each object whose kind the cluster serves."""
    served = {(kind.api_version, kind.kind) for kind in cluster.client.kinds() if "patch" in kind.verbs}
    chance = random.Random(seed)
    return [
        versions_of(document, f"{PREFIX}{number}", chance)
        for number, document in enumerate(documents)
        if (document.get("apiVersion"), document.get("kind")) in served
    ]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--kubectl", action="append")
    parser.add_argument("manifests", nargs="+", type=Path)
    arguments = parser.parse_args()
    documents = [document for path in arguments.manifests for document in read_objects(path)]
    is_different = False
    with local_cluster() as cluster:
        definitions = [each for each in documents if each["kind"] == "CustomResourceDefinition"]
        cluster.client.apply(definitions, server_side=True, field_manager="compared", force=True, validation="IGNORE")
        pairs = generated(cluster, documents, arguments.seed)
        for kubectl in arguments.kubectl or ["kubectl"]:
            full = patches(cluster, kubectl, pairs, lean=False)
            lean = patches(cluster, kubectl, pairs, lean=True)
            differing = [name for name in full | lean if full.get(name) != lean.get(name)]
            print(
                f"{kubectl}: {len(pairs)} of {len(documents)} objects, {len(full) - 2} patches, {len(differing)} differ"
            )
            for name in differing[:5]:
                print(f"{name}\n  full: {full.get(name, '')[:2000]}\n  lean: {lean.get(name, '')[:2000]}")
            sys.stdout.flush()
            is_different = is_different or bool(differing)
    return int(is_different)


if __name__ == "__main__":
    sys.exit(main())
