from tests.unit.control.store.conftest import tiny_blocks  # noqa: F401
