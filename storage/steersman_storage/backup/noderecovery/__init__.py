"""Brings a dead node's applications back on other nodes. The leader runs this in a child process for `steer node recover`.

survey.py       finds the node's pods and claims, and which claims must stay together
repository.py   reads the schedule's repository while backups and prunes may run
planning.py     chooses the data and a node for each group of claims, with the next six modules
liveness.py     tells a dead node from one that runs
runningnode.py  selects the claims to recover if the node runs, as after the death of a disk
promotion.py    decides whether a claim gets its failover copy
datachoice.py   chooses a backup or an empty volume for the other claims
placing.py      asks the scheduler and the nodes where a group fits
sideeffects.py  warns of newer data, and of the effects on other claims and pods
plans.py        the result of planning
execution.py    restores the claims and releases the pods
description.py  describes the plan or the result for the user
job.py          runs these steps, and reports their progress

The Node is neither deleted nor tainted, so a machine that returns needs no command. Its volumes are then orphans, which
nothing erases.
"""
