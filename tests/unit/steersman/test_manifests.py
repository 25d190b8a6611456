import pytest

from steersman.manifests import manifests


def test_manifests_are_read_from_yaml_json_and_lists() -> None:
    text = (
        'apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n---\n---\n{"apiVersion": "v1", "kind": "List", '
        '"items": [{"apiVersion": "v1", "kind": "Secret"}]}\n'
    )
    assert [document["kind"] for document in manifests(text)] == ["ConfigMap", "Secret"]


def test_dates_stay_strings_as_kubernetes_reads_them() -> None:
    assert (
        manifests("apiVersion: v1\nkind: ConfigMap\ndata: {since: 2026-01-02, on: yes}")[0]["data"]["since"]
        == "2026-01-02"
    )


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("a: [", "not YAML"),
        ("- 1", "a manifest must be a mapping"),
        ("a: 1\na: 2", "duplicate key"),
        ("just words", "a mapping"),
    ],
)
def test_what_is_no_manifest_is_refused(text: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        manifests(text)


def test_json_objects_may_follow_one_another() -> None:
    text = '{"kind": "A", "s": "\\ud83d\\ude00", "n": 2.0}{"kind": "B"}\n{"kind": "C"}'
    assert manifests(text) == [{"kind": "A", "s": "😀", "n": 2}, {"kind": "B"}, {"kind": "C"}]


def test_items_of_a_typed_list_have_its_kind() -> None:
    found = manifests("apiVersion: v1\nkind: ConfigMapList\nitems:\n- metadata: {name: a}\n")
    assert found == [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}]


def test_a_comment_in_json_is_reported_with_its_place() -> None:
    with pytest.raises(ValueError, match="line 2, column 15: JSON does not allow comments"):
        manifests('{\n "kind": "A", // the kind\n "apiVersion": "v1"}')
