"""Scheduled backups and recoveries of nodes, which the leader runs in a child process. It is imported only when needed.

settings.py     which schedules and repositories are accepted
timing.py       when a backup is due, retried and overdue
scheduler.py    stores the schedule, and starts its backups
recoveries.py   runs the recoveries of dead nodes, which read the schedule's repository
process.py      starts and stops the child process

The child process (`steersman_storage.backup.leaderjobs`) checks the repository, or makes, verifies and prunes a backup,
or recovers a node.
"""
