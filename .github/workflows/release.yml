# Builds and tests the release files for a version tag, and attaches them to a draft release. See CONTRIBUTING.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - run: make vulncheck
      # The nightly script installs the tools that the test needs.
      - run: make nightly TARGETS=dist-test
      - run: make dist
      - name: Check that the tag matches the version in the source
        run: test -e "dist/moldau-${GITHUB_REF_NAME#v}-linux-amd64.tar.gz"
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: dist

  # This job runs no code from the repository, because it may write to it.
  draft:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: dist
      - run: |
          gh release create "$GITHUB_REF_NAME" dist/* --draft --verify-tag --title "Moldau ${GITHUB_REF_NAME#v}" \
            --notes "See CHANGELOG.md for the changes."
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
