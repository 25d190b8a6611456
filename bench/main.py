"""The `bench/run` command: runs the selected benchmarks, and prints their results."""

from __future__ import annotations

import importlib
import sys

from bench.harness import Figure, noise_gauge, show

PARTS = (
    "labs",
    "commands",
    "pods",
    "sharing",
    "writes",
    "store",
    "rest",
    "reads",
    "authorization",
    "failover",
    "nodes",
    "scale",
    "sessions",
    "network",
    "uplink",
    "policies",
    "metrics",
    "autoscale",
    "workloads",
    "volumes",
    "databases",
    "promotion",
    "ingress",
    "balancers",
    "why",
    "clients.programs",
    "clients.speed",
)
ONLY_IF_NAMED = ("backups", "churn", "crun", "envtest", "fragmentation", "fullnode", "kubestore", "pauses")
USAGE = f"""\
Usage: bench/run [PART]... [--json]    measure these parts, or all of them
       bench/run peers [--help]        compare with Kubernetes, Nomad and Docker Swarm
       bench/run features [--help]     time every feature's commands at two sizes, beside their peers
       bench/run small [--help]        serve an application under churn in 512 MB
       bench/run holding [--help]      redeploy and wake Django while its requests are held
       bench/run http2 [--help]        load a member and kube-apiserver with client-go
       bench/run instructions [--help] count the instructions of requests and pods, beside earlier commits
       bench/run why-score [--help]    score the answers of steer why on generated faults
       bench/run backups [--json]      back up and restore 5 GB beside plain restic
       bench/run churn [--json]        measure a member's memory for 75 minutes
       bench/run crun [--json]         start 50 pods with runc and with crun, beside bare containerd
       bench/run envtest [--json]      start a test cluster beside etcd and kube-apiserver
       bench/run fragmentation         compare a replicated volume after half an hour of pgbench
       bench/run fullnode [--json]     start and delete a pod beside 100 others, and beside none
       bench/run kubestore [--json]    load three members, and kube-apiserver on three members of etcd
       bench/run pauses [--json]       measure how long a first backup and a clone pause a pod

Parts: {", ".join(PARTS)}"""


def main() -> None:
    arguments = sys.argv[1:]
    if arguments[:1] == ["peers"]:  # `peers` has its own options and output, and needs other systems' programs
        importlib.import_module("bench.peers.main").peers(arguments[1:], prog_name="bench/run peers")
    if arguments[:1] == ["features"]:  # has its own options and output
        importlib.import_module("bench.features.main").features(arguments[1:], prog_name="bench/run features")
    if arguments[:1] == ["small"]:  # takes an hour by default
        importlib.import_module("bench.small").small(arguments[1:], prog_name="bench/run small")
    if arguments[:1] == ["holding"]:  # has its own options, and installs Django
        importlib.import_module("bench.holding").holding(arguments[1:], prog_name="bench/run holding")
    if arguments[:1] == ["http2"]:  # needs Go and Kubernetes' programs
        importlib.import_module("bench.http2").http2(arguments[1:], prog_name="bench/run http2")
    if arguments[:1] == ["instructions"]:  # needs Go and Valgrind
        importlib.import_module("bench.instructions").instructions(arguments[1:], prog_name="bench/run instructions")
    if arguments[:1] == ["why-score"]:  # counts right answers, and has its own options
        sys.exit(importlib.import_module("bench.whyscore").main(arguments[1:]))
    if "--help" in arguments:
        print(USAGE)
        return
    as_json = "--json" in arguments
    selected = [argument for argument in arguments if argument != "--json"] or list(PARTS)
    unknown = [part for part in selected if part not in (*PARTS, *ONLY_IF_NAMED)]
    if unknown:
        sys.exit(f"bench: no part {', '.join(unknown)}\n\n{USAGE}")
    figures: list[Figure] = []
    for part in selected:
        print(f"measuring {part} …", file=sys.stderr, flush=True)
        part_figures = [noise_gauge(), *importlib.import_module(f"bench.{part}").run()]
        figures += part_figures
        if not as_json:
            show(part_figures, as_json=False)
    if as_json:
        show(figures, as_json=True)
    if any(figure.good is False for figure in figures):
        sys.exit(1)


if __name__ == "__main__":
    main()
