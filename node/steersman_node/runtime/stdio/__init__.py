"""Containers' standard input and output: log files and attaching."""
