"""The users under whose names the leader's backups and recoveries write."""

from unittest.mock import Mock

import pytest

from steersman.v1 import cluster_pb2 as pb
from steersman_control.insight.why.clues.story import is_person, writer
from steersman_control.member.backupjobs import process


@pytest.mark.parametrize(
    ("action", "shown"), [("backup", "system:backup-schedule"), ("recover", "`steer node recover`")]
)
async def test_a_jobs_writes_are_attributed_to_its_kind_and_are_no_users_edits(monkeypatch, action, shown):
    issue_user = Mock(side_effect=ValueError("no child is needed"))
    monkeypatch.setattr(process, "PkiFolder", lambda _: Mock(authority=lambda _: Mock(issue_user=issue_user)))
    await process.JobRunner(Mock(), list).run(action, pb.BackupJob(), 1)
    actor = f"user:{issue_user.call_args.args[0]}/steer"
    assert writer(actor) == shown
    assert not is_person(actor)
