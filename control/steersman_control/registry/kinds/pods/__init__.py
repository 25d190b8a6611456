"""Defaulting, validation, lifecycle rules and table columns of Pods. Most of this also applies to pod templates.

Only the first 200 files of a volume are checked for overlapping paths.
"""
