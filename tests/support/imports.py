"""The libraries that each program must not import when it starts."""

# Each library costs a process between 1 and 15 MB. Import it where the feature starts instead.
OPTIONAL = ("acme", "dbus_fast", "steersman_node.envoy.serving", "opentelemetry", "rich", "sqlite3")
UNWANTED = {
    "steersman_control.main, steersman_control.member.member": (
        *OPTIONAL,
        "steersman_control.insight.why",
        "steersman_control.member.backupjobs",
        "steersman_control.store.etcd.client",
        "dnslib",
        "jsonschema_rs",
        "pyroute2",
    ),
    "steersman_node.main": (
        *OPTIONAL,
        "aiohttp",
        "cryptography",
        "jsonschema_rs",
        "numpy",
        "pyroute2.ndb",
        "re2",
        "zstandard",
    ),
    "steersman_node.envoy.serving": ("aiohttp",),
    "steersman_net.dns.process": (
        *OPTIONAL,
        "aiohttp",
        "click",
        "cryptography",
        "google.protobuf",
        "grpc",
        "prometheus_client",
        "pyroute2",
        "yaml",
        "steersman.types",
    ),
}
