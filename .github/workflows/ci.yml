name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # Each part of .ci/run is a job. They run as root on Debian, because they install their tools and create namespaces.
  test:
    name: ${{ matrix.part }}
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        part: [test, race, static, simulation, binary, databases, recovery, interop, kafka]
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - uses: actions/setup-java@v5
        with: {distribution: temurin, java-version: "25"}
      - uses: actions/setup-python@v6
        with: {python-version-file: .python-version}
      - uses: actions/setup-node@v6
        with: {node-version: "26"}
      # The parts compile with different flags, so each has its own build cache.
      - uses: actions/cache@v4
        with:
          path: |
            /go/pkg/mod
            ~/.cache/go-build
          key: ${{ matrix.part }}-${{ hashFiles('go.sum', 'tools/**/go.sum') }}
          restore-keys: ${{ matrix.part }}-
      - if: matrix.part == 'binary' || matrix.part == 'databases'
        uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run ${{ matrix.part }}

  vulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - run: make vulncheck
