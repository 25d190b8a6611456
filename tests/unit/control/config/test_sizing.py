from pathlib import Path

import pytest

from steersman_control import main
from steersman_control.config import sizing
from steersman_control.config.sizing import MIB

FLAGS = ["--name=c", "--data-dir=/d", "--pki-dir=/p", "--raft-listen=10.0.0.1:7444"]


@pytest.mark.parametrize(
    ("memory_mib", "flags", "history_mib", "log_mib"),
    [(256, [], 8, 8), (1024, [], 16, 16), (65536, [], 64, 64), (512, ["--history-size=64Mi"], 64, 8)],
)
def test_history_and_log_fit_the_host_unless_the_flag_is_given(monkeypatch, memory_mib, flags, history_mib, log_mib):
    monkeypatch.setattr(sizing, "available_memory", lambda: memory_mib * MIB)
    options = main.run.make_context("run", FLAGS + flags).params
    del options["log_level"]

    config = main.member_config(**options)

    assert (config.history_bytes, config.log_bytes) == (history_mib * MIB, log_mib * MIB)


@pytest.mark.parametrize(
    ("cgroups", "files"),
    [
        ("0::/a/b\n", {"a/b/memory.max": "max\n", "a/memory.max": f"{MIB}\n"}),
        ("0::/\n", {"memory.max": f"{MIB}\n"}),  # in a container
        ("5:cpu:/x\n4:memory:/a\n0::/\n", {"memory/a/memory.limit_in_bytes": f"{MIB}\n"}),
    ],
)
def test_a_cgroup_limit_counts_as_the_available_memory(tmp_path: Path, cgroups: str, files: dict[str, str]) -> None:
    assert sizing.available_memory(tmp_path) > MIB
    for name, text in {"proc/self/cgroup": cgroups, **{f"sys/fs/cgroup/{n}": t for n, t in files.items()}}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)

    assert sizing.available_memory(tmp_path) == MIB
