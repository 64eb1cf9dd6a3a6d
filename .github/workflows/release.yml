# Builds and tests a release, and keeps its files as artifacts of the run. It publishes nothing (docs/internals/releasing.md).
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    container:
      image: rust:1.100-bookworm
      # The package is installed in a chroot, which needs mounts.
      options: --init --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          # The names of the files depend on the commit's tags.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/container
      - run: .ci/release
      - uses: actions/upload-artifact@v5
        with:
          name: release-${{ runner.arch }}
          path: target/dist
          if-no-files-found: error

  containers:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    env:
      ATOLL_IMAGE: atoll:smoke
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v6
        with:
          name: release-${{ runner.arch }}
          path: target/dist
      - run: packaging/tests/docker-smoke
      - uses: azure/setup-helm@v4
      - uses: helm/kind-action@v1
        with:
          install_only: true
      - run: packaging/tests/kind-smoke

  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install 1.100 --profile minimal
      - run: cargo +1.100 run --release --locked -- demo
