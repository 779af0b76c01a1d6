# Runs tier 3 of the tests, planted bugs, random seeds and an upgrade each night. See docs/testing.md.
name: Soak

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}

jobs:
  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The upgrade builds the last release.
          fetch-depth: 0
      - name: Free disk space for the build
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - name: Install the Rust of rust-toolchain.toml
        run: rustup toolchain install
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      # This download is faster than compiling nextest.
      - uses: taiki-e/install-action@v2
        with:
          tool: cargo-nextest@0.9.143
      # The soak begins with the tests that have passed longest ago.
      - uses: actions/cache@v4
        with:
          path: target/last-passes.json
          key: last-passes-${{ github.run_id }}
          restore-keys: last-passes-
      # The tests of power failures and network cuts need root. The time limit includes the build.
      # It is below that of the job, so that a run that hangs still uploads its logs.
      - name: Run .ci/soak
        timeout-minutes: 300
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/soak 240
      - name: Run .ci/upgrade
        if: ${{ !cancelled() }}
        timeout-minutes: 30
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/upgrade
      # Only root can read some of the files, and an artifact refuses file names with a colon.
      - name: Pack the logs and seeds
        if: failure()
        run: sudo tar --sparse --ignore-failed-read -czf "$RUNNER_TEMP/test-results.tar.gz" target/test-results
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: test-results-${{ github.run_attempt }}
          path: ${{ runner.temp }}/test-results.tar.gz
