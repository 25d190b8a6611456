"""What `diff` and `history` print."""

import datetime as dt

from steersman.v1 import objects_pb2 as pb
from steersman_cli.commands.insight import diff


def config(value: str, revision: str = "1", kind: str = "ConfigMap") -> dict:
    metadata = {"name": "c", "namespace": "default", "resourceVersion": revision}
    return {"apiVersion": "v1", "kind": kind, "metadata": metadata, "data": {"v": value, "same": "x"}}


def test_a_diff_shows_the_fields_that_differ_and_not_the_revision() -> None:
    lines = list(diff.unified(config("1"), config("2", "2")))
    assert lines[:2] == ["--- configmap/c (namespace default)", "+++ configmap/c (namespace default)"]
    assert [line for line in lines[2:] if line[0] in "+-"] == ['-  v: "1"', '+  v: "2"']
    assert not diff.differ(config("1"), config("1", "2"))
    assert diff.coloured("-a") != "-a"


def test_created_and_deleted_objects_are_shown_whole() -> None:
    created = list(diff.unified(None, config("1")))
    assert created[0] == "--- /dev/null"
    assert "+kind: ConfigMap" in created
    assert diff.change_document(config("1"), None)["change"] == "deleted"


def test_secrets_show_which_value_changed_but_not_the_value() -> None:
    lines = "\n".join(diff.unified(config("aaaa", kind="Secret"), config("bbbb", kind="Secret")))
    assert "-  v: '*** (before)'" in lines
    assert "+  v: '*** (after)'" in lines
    assert "aaaa" not in lines
    assert "same: '***'" in lines
    assert "bbbb" not in str(diff.change_document(config("aaaa", kind="Secret"), config("bbbb", kind="Secret")))
    assert "aaaa" not in "\n".join(diff.unified(None, config("aaaa", kind="Secret")))


def test_what_was_applied_last_is_not_repeated() -> None:
    before, after = config("1"), config("2")
    before["metadata"]["annotations"] = {diff.LAST_APPLIED: "secret"}
    assert "secret" not in "\n".join(diff.unified(before, after))


def test_changes_for_programs_have_paths_and_values() -> None:
    assert diff.change_document(config("1"), config("2"))["fields"] == [{"path": "data.v", "from": "1", "to": "2"}]


def entry(*changes: tuple[str, str, str], kind: int = pb.WatchEvent.MODIFIED, of: str = "Pod") -> pb.HistoryEntry:
    return pb.HistoryEntry(
        revision=7,
        time="2026-01-01T00:00:00.5Z",
        kind=kind,
        cause=pb.Cause(revision=5, actor="scheduler"),
        chain=[pb.HistoryLink(revision=5, actor="replicaset-controller"), pb.HistoryLink(revision=3, actor="user:a")],
        changes=[pb.FieldChange(path=p, before=b, after=a) for p, b, a in changes],
        object=pb.Object(kind=of),
    )


def test_history_rows_show_who_why_and_what() -> None:
    answer = pb.HistoryResponse(entries=[entry(("spec.nodeName", "", '"n1"'), ("spec.x", '{"a":1}', ""))])
    (row,) = diff.history_rows(answer, dt.datetime(2026, 1, 1, 0, 1, 40, tzinfo=dt.UTC), headers=False)
    assert row == [
        "7",
        "2026-01-01 00:00:00",
        "99s",
        "scheduler",
        "5 replicaset-controller < 3 user:a",
        "spec.nodeName: <none> -> n1, spec.x",
    ]
    assert diff.history_document(answer)["entries"][0]["fields"][0] == {"path": "spec.nodeName", "to": "n1"}


def test_history_is_short_and_keeps_secrets() -> None:
    many = entry(*((f"a{n}", "1", "2") for n in range(5)))
    assert diff.changed_text(many, 3) == "a0: 1 -> 2, a1: 1 -> 2, a2: 1 -> 2, … 2 more"
    assert diff.changed_text(many, None).count("->") == 5
    assert diff.changed_text(entry(("data.p", '"x"', '"y"'), of="Secret"), 3) == "data.p"
    assert diff.changed_text(entry(kind=pb.WatchEvent.ADDED), 3) == "created"


def test_a_long_chain_of_causes_keeps_its_beginning_and_its_end() -> None:
    links = [pb.HistoryLink(revision=9 - n, actor=f"a{n}") for n in range(6)]
    long = pb.HistoryEntry(chain=links)
    assert diff.chain_text(long, 3) == "9 a0 < 8 a1 < … < 4 a5"
    assert diff.chain_text(long, None).count("<") == 5
    assert diff.chain_text(pb.HistoryEntry(chain=links[:3]), 3) == "9 a0 < 8 a1 < 7 a2"


def test_the_string_data_of_a_charts_secret_is_hidden() -> None:
    old, new = (
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "stringData": {"password": password}}
        for password in ("hunter1", "hunter2")
    )
    assert list(diff.unified(old, new))[-2:] == ["-  password: '*** (before)'", "+  password: '*** (after)'"]
