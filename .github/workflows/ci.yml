name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: rust:1.100-bookworm
      # Tests create namespaces, trace processes, and need orphans to be reaped.
      options: --init --privileged --shm-size=2g
    steps:
      - uses: actions/checkout@v5
        with:
          # Upgrade tests read earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/container
      - run: .ci/run
