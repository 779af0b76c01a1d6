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
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install the Rust of rust-toolchain.toml
        run: rustup toolchain install
      # Without this step, .ci/test compiles nextest.
      - uses: taiki-e/install-action@v2
        with:
          tool: cargo-nextest@0.9.143
      # The tests of power failures and network cuts need root.
      - name: Run .ci/run
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run

  # .ci/run does not check deny.toml: cargo-deny takes minutes to compile, and downloads advisories.
  dependencies:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install the Rust of rust-toolchain.toml
        run: rustup toolchain install
      - uses: taiki-e/install-action@v2
        with:
          tool: cargo-deny
      - run: cargo deny --workspace --locked check
