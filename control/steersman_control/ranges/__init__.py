"""The address ranges that are stored in the cluster, besides those in a member's flags."""
