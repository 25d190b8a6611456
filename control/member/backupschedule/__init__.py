"""Scheduled backups, which the leader runs in a child process. A member imports this package only when it needs it.

settings.py     which schedules and repositories are accepted
timing.py       when a backup is due, retried and overdue
scheduler.py    stores the schedule, and starts its backups
recoveries.py   runs the recoveries of dead nodes, which read the schedule's repository
process.py      starts and stops the child process

The child process (`steersman_storage.backup.scheduled`) checks the repository, or makes, verifies and prunes a backup,
or recovers a node.
"""
