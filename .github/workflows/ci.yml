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
      - run: rustup default 1.100 && rustup component add clippy rustfmt
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      # It installs the linters.
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run quick

  tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - run: rustup default 1.100
      - run: "cargo test --workspace --lib --test keyspace --test server --test library -- --skip slow::"
