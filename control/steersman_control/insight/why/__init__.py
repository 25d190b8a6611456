"""Answers `steer why`: the problem, its cause and its fix, and the findings that support them.

Every answer passes through three stages, and each imports only from those before it:

1. `observe/`: an examiner turns an object into explanations. Each is harm with a checked cause, a symptom, or a note.
2. `investigate/`: looks for the cause of the most severe explanation, in what the program needs and in its errors, and
   adds the related settings and changes.
3. `answer/`: words the result, and decides whether to offer a patch.

An explanation has a `Cause` (`cause.py`), which stays a value until the last stage.
`ranking.py` has the order in which explanations compete. All stages read the cluster through `cluster/view.py`, and
share the look-ups in `clues/`.

An examiner must not guess, because a wrong cause costs more than "not known".

The work is bounded: 10 ready and 10 unready pods of a workload, each pod's last 64 DNS queries, 1,000 settings, 100
versions of an object, and values up to 64 KiB.
"""
