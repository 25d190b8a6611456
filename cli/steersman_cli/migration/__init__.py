"""`steer migrate`: a restore whose objects and volume data come from another running cluster, the source.

source.py       reaches the source through kubectl
inventory.py    indexes the source's objects
plan.py         the plan and its findings
selection.py    decides which objects move
storage.py      decides what happens to each claim
workloads.py    finds the workloads that cannot be stopped in the source, or must not start in the target
network.py      reports the settings for the source's ingress controller and load balancer
k3s.py          reports the defaults of k3s that differ here
planner.py      combines these, and compares the result with this cluster
rehearsal.py    tries the plan in a simulation, and chooses the volumes' nodes
stopping.py     stops the source's workloads, and starts them again
reader.py       reads a source volume through a temporary pod
migrator.py     carries out the plan

In this package, "here" and "this cluster" mean the target cluster. All progress is recorded in annotations in the two
clusters, so any machine can continue an interrupted migration.
"""
