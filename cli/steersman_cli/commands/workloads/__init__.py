"""Commands that roll out, scale and expose workloads."""
