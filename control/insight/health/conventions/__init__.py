"""Judges an object of any kind by the conventions that controllers follow in a status. There is no rule for a product.

words         what the words of a condition's type, a reason or a phase mean
conditions    conditions of either polarity
fields        phases, nested health, error fields and counts of replicas
runs          which resources are runs of the same task
status        weighs these signs
"""

from control.insight.health.conventions.status import decisive_sign, is_in_progress, of_resource, of_sign

__all__ = ["decisive_sign", "is_in_progress", "of_resource", "of_sign"]
