"""Which tests run in one process, and in which order: the long folders start first, so that all processes end together."""

from pathlib import Path

import pytest

HERE = Path(__file__).parent
LONG = ("runtime", "faults", "cluster", "store", "api")
# The modules of these folders share servers, which only one process should start. Elsewhere each module is a group.
SHARING = ("clients", "conformance", "rest", "runtime")


@pytest.hookimpl(tryfirst=True)  # before pytest-xdist reads the groups
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    folders = {item: item.path.relative_to(HERE).parts[0] for item in items if item.path.is_relative_to(HERE)}
    for item, folder in folders.items():
        item.add_marker(pytest.mark.xdist_group(folder if folder in SHARING else f"{folder}-{item.path.stem}"))
    own = iter(sorted(folders, key=lambda item: LONG.index(folders[item]) if folders[item] in LONG else len(LONG)))
    items[:] = [next(own) if item in folders else item for item in items]
