# Runs .ci/run for each change, its lane nightly each night, and 'make test' on macOS.
# 'make lint-workflow' checks this file, but it has never run on GitHub.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
    inputs:
      lane:
        type: choice
        # A test in internal/dev/checks compares this list with .ci/run.
        options: [submission, nightly, release]

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  linux:
    runs-on: ubuntu-24.04
    env:
      LANE: ${{ inputs.lane || (github.event_name == 'schedule' && 'nightly' || 'submission') }}
    # .ci/run installs Debian's packages. Tests need root and --privileged to mount disks and create namespaces.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --shm-size 1g
      volumes:
        - /dev:/dev # shows loop devices that are created after the container starts
        - /tmp # keeps test data off the container's overlay file system
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests of upgrades build earlier releases
          persist-credentials: false
      - name: Let root use the runner's checkout
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: npm install --global npm@11
      - name: Install micromamba, for SeaweedFS, DuckDB, RabbitMQ and Docker Compose
        if: env.LANE != 'submission'
        uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run "$LANE"

  macos:
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: make test
