"""Deprecated: this module is internal to the servers. Its released names keep working."""

from steersman._shared.networkpolicies import *  # noqa: F403
from steersman._shared.networkpolicies import ParsedNetworkPolicy
from steersman.deprecation import warn_internal_module

Policy = ParsedNetworkPolicy

warn_internal_module(__name__)
