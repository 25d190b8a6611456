"""The verdict of the drill `restore-backup` can fail."""

from steersman_lab.drill.restorebackup import judge


def test_lost_rows_and_errors_each_break_a_promise() -> None:
    def kept(restored: list[str], problems: list[str]) -> list[bool]:
        return [promise.kept for promise in judge(["a", "b"], restored, problems)]

    assert kept(["a", "b"], []) == [True, True]
    assert kept(["a"], []) == kept(["a", "x"], []) == [True, False]
    assert kept([], ["damaged"]) == [False, False]
