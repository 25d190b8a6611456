"""Services, NetworkPolicies and DNS."""
