"""The work queue, intents, events and runtime that the built-in controllers share with `steersman.controller`."""
