"""Defaulting, validation, lifecycle rules and table columns of Pods. Most of this also applies to pod templates."""
