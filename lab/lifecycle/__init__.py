"""The cluster lifecycle commands (`steer cluster create|list|describe|resize|delete`) and their providers.

A provider makes hosts that become a cluster, and ends them: `netns.py` by network namespaces (the lab), `vagrant.py` by
virtual machines. What is the same for all is in `clusters.py`: a cluster's state is read from its API, a node is
drained before its host goes, and the configurations of `steer` and kubectl follow what is there.
"""
