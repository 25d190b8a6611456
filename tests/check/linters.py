"""The commands of `./check lint`."""

CLIENT = ("sdk/steersman", "common/steersman_common", "storage/steersman_storage", "cli/steersman_cli")
CHECKED = (
    *CLIENT,
    "cli/pytest_steersman",
    "control/steersman_control",
    "node/steersman_node",
    "net/steersman_net",
    "lab/steersman_lab",
    "installer/steersman_installer",
    "examples/controller/website.py",
    "monitoring/steersman_monitoring",
    "bench",
    "scripts/setup_helm.py",
    "scripts/setup_venv.py",
    "scripts/site_hooks.py",
    "tests/check",
    "tests/reference",
    "tests/support/linecoverage.py",
)
LINTERS = {
    "formatting": ("ruff", "format", "--check", "--quiet", "."),
    "lint": ("ruff", "check", "--quiet", "."),
    "types": ("mypy", *CHECKED),
    "types on Windows": (
        "mypy",
        "--platform=win32",
        "--no-warn-unreachable",
        "--cache-dir=.mypy_cache/win32",
        "--exclude=machine/(invoker|userfiles)|backup/leaderjobs",  # used only on Linux
        *CLIENT,
    ),
    "import contract": ("lint-imports", "--no-logo"),
    "shell and JavaScript": ("python", "-m", "tests.check.languages"),
    "test layout": ("python", "-m", "tests.check.layout"),
    "site": ("mkdocs", "build"),  # --quiet would also let broken links pass
}
