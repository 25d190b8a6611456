"""Decides what an undo writes, and what it would destroy. `steersman_control.api.writes.undoing` carries it out.

    actors     how an undo's writes are marked
    timeline   the history of one object
    attempts   which change a request means, and whether an earlier undo of it was interrupted
    cascade    the objects that were deleted as a result of a change
    fields     reverts the fields of one write
    entry      the writes that undo the change to one object
    plan       the inverse of a whole change
    statuses   custom resources that came back without their status
    volumes    reconnects recreated claims to their data
    losses     the deletions that need the user's confirmation
    effects    what an undo would affect, for the advice of `steer why`. It reads the caller's view.

The other modules read an unrestricted view. The caller's permissions are applied to their results.

A change is the writes of one user command. Its plan is a list of `Inverse` entries, one for each object.
"""
