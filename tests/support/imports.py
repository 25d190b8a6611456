"""The libraries that each program must not import when it starts."""

# Each library costs a process between 1 and 15 MB. Import it where the feature starts instead.
OPTIONAL = ("acme", "dbus_fast", "node.envoy.serving", "opentelemetry", "rich", "sqlite3")
UNWANTED = {
    "control.main, control.member.member": (
        *OPTIONAL,
        "control.insight.why",
        "control.member.backupjobs",
        "control.store.etcd.client",
        "dnslib",
        "jsonschema_rs",
        "pyroute2",
    ),
    "node.main": (*OPTIONAL, "aiohttp", "cryptography", "jsonschema_rs", "numpy", "pyroute2.ndb", "re2", "zstandard"),
    "node.envoy.serving": ("aiohttp",),
    "net.dns.process": (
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
