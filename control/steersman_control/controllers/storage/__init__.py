"""Controllers of volumes: binding, provisioning and attaching."""
