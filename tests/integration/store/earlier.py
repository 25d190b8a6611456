"""Compares a listed object with what an earlier version sent for it."""


def without_type(item):
    """Items of built-in lists used to have a kind."""
    return {name: value for name, value in item.items() if name not in ("kind", "apiVersion")}


def without_additions(value, before):
    """Remove the null and empty fields that are sent today, and that the earlier version left out."""
    if isinstance(value, list) and isinstance(before, list):
        return [without_additions(*pair) for pair in zip(value, before, strict=True)]
    if not isinstance(value, dict) or not isinstance(before, dict):
        return value
    pruned = {name: without_additions(inner, before.get(name, {})) for name, inner in value.items()}
    return {name: inner for name, inner in pruned.items() if inner or name in before}


def assert_unchanged(path, now, before):
    expected = before if "kind" in now else without_type(before)
    if path.startswith("/apis/events.k8s.io/"):  # unlike the core group, it omits an unset reporter
        expected = {name: value for name, value in expected.items() if value != ""}
    found = without_additions(now, before)
    assert found == expected, (path, found, expected)
