"""Reads what Docker has on this host, so that a Compose project can move in with its data. Nothing of Docker's is changed.

engines.py    where Docker keeps its data
containers.py Docker's containers, from its files
writers.py    the containers that write to a directory
survey.py     answers `steer compose up` with these

Docker's API is never used: its daemon may be stopped or removed, and a request to its socket would start it.
"""
