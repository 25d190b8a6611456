"""Lock files and build files name no registry's host, so that they work with every mirror."""

import re

from tests.check.machine import ROOT, source_files

CRATES_IO = "registry+https://github.com/rust-lang/crates.io-index"  # Cargo's name for crates.io and all its mirrors
HOSTS = {
    "*package-lock.json": r'"resolved"',
    "*.npmrc": "://",
    "*Cargo.lock": "://",
    "*Cargo.toml": "://",
    "*go.mod": "://",
    "*pom.xml": "<(repository|pluginRepository)>",
    "*requirements.lock": "://",
}


def test_lock_files_name_no_registry_host():
    lines = [
        f"{file}: {line.strip()}"
        for pattern, host in HOSTS.items()
        for file in source_files(pattern)
        for line in (ROOT / file).read_text().splitlines()
        if re.search(host, line.replace(CRATES_IO, ""))
    ]
    assert lines == [], "remove the addresses. For npm, put omit-lockfile-registry-resolved=true into .npmrc"
