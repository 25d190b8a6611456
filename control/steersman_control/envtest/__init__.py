"""Stands in for the programs that controller-runtime's envtest starts. `steer envtest` writes the scripts that run them.

    etcd.py         answers envtest's health check, and tells the API server where its data directory is
    apiserver.py    reads kube-apiserver's flags (flags.py), and runs a member (server.py)

Both get the ID of the test's process as their first argument, and end with that process (testprocess.py).
"""
