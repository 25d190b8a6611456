"""What can happen to an object of any kind: it is missing, terminating, or has a setting without effect."""
