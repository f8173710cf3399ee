# Runs each lane of .ci/run on its own machine, and 'make test' on macOS. So here the lane unit leaves out no test.
# 'make lint-workflow' checks this file, but it has never run on GitHub.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  lanes:
    name: ${{ matrix.lane }}
    strategy:
      fail-fast: false
      matrix:
        # A test in internal/dev/checks compares this list with .ci/run.
        lane: [rules, test, lint, unit, e2e, models, contract, race, race-rest, race-e2e, cluster, matrix, upgrade, storage, backups, clients, peers, portable, packaging]
    runs-on: ubuntu-24.04
    timeout-minutes: 60 # a lane's 30 minutes, plus installing packages and compiling without a cache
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
          fetch-depth: 0 # 'make upgrade' builds earlier releases
          persist-credentials: false
      - name: Let root use the runner's checkout
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: npm install --global npm@11
      - name: Install micromamba, for SeaweedFS, DuckDB, RabbitMQ and Docker Compose
        if: matrix.lane == 'backups' || matrix.lane == 'clients' || matrix.lane == 'peers' || matrix.lane == 'packaging'
        uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run ${{ matrix.lane }}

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
