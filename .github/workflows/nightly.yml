name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      targets:
        description: The make targets to run, separated by spaces. The default is all of them.

permissions:
  contents: read

jobs:
  nightly:
    runs-on: ubuntu-24.04
    # GitHub ends a job after six hours, which is too short for all targets.
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        shard: [0, 1, 2, 3]
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          fetch-depth: 0 # make upgrade-test builds the last release from the history.
      - run: git config --global --add safe.directory "$PWD"
      - uses: actions/setup-java@v5
        with: {distribution: temurin, java-version: "25"}
      - uses: actions/setup-python@v6
        with: {python-version-file: .python-version}
      - uses: actions/setup-node@v6
        with: {node-version: "26"}
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      # New vulnerabilities are reported even if the code has not changed.
      - if: matrix.shard == 0
        run: make vulncheck
      - if: ${{ !cancelled() }}
        run: make nightly
        env:
          TARGETS: ${{ inputs.targets }}
          SHARD: ${{ matrix.shard }}
          SHARDS: ${{ strategy.job-total }}
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ matrix.shard }}
          path: |
            bin/nightly
            bin/kafka-tests/moldau
