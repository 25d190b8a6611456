"""A plain offline lab in which the commands of the README's section on monitoring have been typed."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from steersman_lab import cluster, registry_images
from tests.e2e.labs import raised
from tests.e2e.monitored.programs import default_images
from tests.e2e.monitored.receiver import Receiver, receiving
from tests.e2e.raised import ROOT, Lab
from tests.support.manual import blocks

PAGE = "README.md"
HEADING = "## Grafana"


@dataclass(frozen=True, slots=True)
class Followed:
    """The lab, and the receiver that its messages and heartbeats go to."""

    lab: Lab
    receiver: Receiver


def commands() -> list[list[str]]:
    """The arguments of each `steer` command in the section, except those that remove what it has installed."""
    section = (ROOT / PAGE).read_text().partition(f"\n{HEADING}\n")[2].partition("\n## ")[0]
    texts = [block.text for block in blocks(PAGE) if block.language == "sh" and block.text in section]
    lines = [shlex.split(line, comments=True) for text in texts for line in text.splitlines()]
    assert {line[0] for line in lines} == {"steer"}, lines
    return [line[1:] for line in lines if not {"delete", "uninstall"} & set(line)]


@contextmanager
def followed(directory: Path) -> Iterator[Followed]:
    """Only the receivers' URLs differ from the README's text."""
    with raised("j", 3, 2, directory, "--offline") as lab, receiving(lab.topology) as receiver:
        registry_images.push_missing(cluster.access(lab.topology), default_images())
        urls = {"--notify": receiver.url, "--heartbeat-url": receiver.heartbeat_url}
        for command in commands():
            arguments = [urls.get(previous, word) for previous, word in zip(["", *command], command, strict=False)]
            print("$ steer", shlex.join(arguments))
            print(lab.steer(*arguments))
        yield Followed(lab, receiver)
