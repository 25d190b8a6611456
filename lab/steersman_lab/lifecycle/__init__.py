"""The cluster lifecycle commands (`steer cluster create|list|describe|resize|delete`) and their providers.

A provider creates and deletes a cluster's hosts: `netns.py` uses network namespaces (the lab), and `vagrant.py` uses
virtual machines. `clusters.py` has the shared logic: it reads a cluster's status from its API, drains nodes before their
removal, and updates the configuration of `steer` and kubectl.
"""
