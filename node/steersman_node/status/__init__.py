"""The Node's status: `nodestatus` builds it, and `updater` decides when to report it."""
