"""Checks and copies the data that a project already has, before `up` creates its claims.

    intake.py      the two steps that `up` calls
    _needs.py      what one `up` needs to know of each claim
    _asking.py     asks the nodes
    _verdict.py    decides from their answers what is copied, and what is refused
    _placing.py    chooses the node of each copy
    _filling.py    gives a new claim its files, all or nothing
    _localfiles.py reads a directory of this machine

A service never starts on an empty volume while its data exists somewhere that `up` can see, or cannot rule out.

So `up` refuses in these cases:

- Another container can write to the volume or directory (`_verdict`).
- Docker's volume has changed since it was copied. This and the project's own Docker containers are checked again when a
  service starts after `stop` or `down`.
- A Docker container of the project has files in an anonymous volume. After `docker compose down`, `up` cannot tell
  whose volume it was.
- Several nodes have the volume, and neither the node that `steer` runs on nor a placement constraint decides.
- A node that may have the volume does not answer. A node that is down counts only if it last reported that volume or
  project.
- The volume belongs to a rootless Docker or one with `userns-remap`, has `driver_opts` that the file lacks, or is on a
  disk that is not mounted.
"""
