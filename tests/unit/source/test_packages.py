"""The import contracts see all of the source."""

from tests.unit.source.modules import PACKAGES, ROOT


def test_every_source_directory_is_a_regular_package() -> None:
    """import-linter silently skips a directory that has no __init__.py."""
    files = (file.relative_to(ROOT) for package in PACKAGES for file in (ROOT / package).rglob("*.py"))
    directories = {parent for file in files for parent in file.parents if any(map(parent.is_relative_to, PACKAGES))}
    assert not [str(directory) for directory in directories if not (ROOT / directory / "__init__.py").exists()]
