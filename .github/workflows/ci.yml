# The quick checks and the README's test command. The gate, `.ci/run`, runs more.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      # It installs the linters, and the version of Rust for the lints.
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run quick

  tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - run: "cargo test --workspace --lib --test keyspace --test server --test library -- --skip slow::"
