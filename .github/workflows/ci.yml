name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    # The campaigns run once a week, and new advisories appear without any change here.
    - cron: "0 5 * * 1"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # This is the minimum Rust version. Debian 12 has the versions of Redis's tests, NATS and Chromium
    # that the steps expect. The tests of clusters create network namespaces, which needs privileges.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --shm-size 1g
    steps:
      - uses: actions/checkout@v5
        with:
          # The step `semver` compares with the latest release tag.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: taiki-e/install-action@v2
        with:
          tool: mdbook@0.5.2,cargo-deny@0.19.0,cargo-semver-checks
      - run: .ci/run

  # These share no build with the steps above, so they run beside them.
  builds:
    runs-on: ubuntu-latest
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: .ci/run seeds
      - run: .ci/run proofs
      - run: .ci/run stores
      - run: .ci/run wasm
      - run: .ci/run web
      - run: .ci/run package

  advisories:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - uses: taiki-e/install-action@v2
        with:
          tool: cargo-deny
      - run: cargo xtask advisories

  campaigns:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - run: cargo xtask worlds
      - run: cargo xtask unit
      - run: cargo xtask exponents

  platforms:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
      - run: .ci/run platforms
