"""The interface, informers and helpers of the built-in controllers, on top of `steersman._reconciliation`."""
