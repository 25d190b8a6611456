"""Stubs of the part of Envoy's API that the agent uses, generated from `proto/steersman_node/envoy/api/`."""
