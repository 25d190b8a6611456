# This workflow passes actionlint, but has never run on GitHub.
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
