"""The checks that `steer doctor` runs against a cluster."""
