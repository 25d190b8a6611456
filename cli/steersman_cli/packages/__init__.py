"""Helm charts, managed through Helm's own library, so `helm` and `steer package` see the same releases."""
