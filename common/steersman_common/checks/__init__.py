"""Check results and health rules that the servers share with `steer`."""
