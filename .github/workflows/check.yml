name: Check

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: check-${{ github.ref }}
  cancel-in-progress: true

jobs:
  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.12", "3.13", "3.14", "3.15"]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - run: ./check lint commit
        env:
          STEERSMAN_PYTHON: python${{ matrix.python }}

  macos-client:
    runs-on: macos-15
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - name: Install the client alone
        run: |
          python -m pip install ./sdk
          steer version --client
      - name: Use the client with a test cluster
        run: |
          python -m pip install ./light
          steer test-cluster -- steer get nodes
      - name: Run the SDK's unit tests, except those that need a Linux node
        run: |
          python -m pip install googleapis-common-protos hypothesis pytest pytest-asyncio pytest-timeout pytest-xdist
          python -m pytest tests/unit/steersman --ignore-glob "*/test_logs.py" --ignore-glob "*/test_wallclock.py"

  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: buildpack-deps:bookworm-scm # Debian 12 with Git: the tests need Debian's packages
      options: --privileged --cgroupns=host --init # the tests create namespaces, cgroups and containers
      volumes:
        - /dev:/dev # for loop devices that are created later
        - /lib/modules:/lib/modules:ro
        # overlayfs cannot write to the container's own file system, which is an overlay too.
        - /tmp
        - /var/tmp
        - /var/lib/containers
        - /var/lib/steersman
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Give the clone to root, because its owner has no account in the container
        run: chown -R root:root .
      - run: ./check
      - name: Save the logs
        if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: check-logs
          path: build/check/
