"""Deprecated: this module is internal to the servers. Its released names keep working."""

from steersman._shared.limits import *  # noqa: F403
from steersman.deprecation import warn_internal_module

warn_internal_module(__name__)
