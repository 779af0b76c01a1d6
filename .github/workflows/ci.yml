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
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install the Rust of rust-toolchain.toml
        run: rustup toolchain install
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      # This download is faster than compiling nextest.
      - uses: taiki-e/install-action@v2
        with:
          tool: cargo-nextest@0.9.143
      - name: Free disk space for the build
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      # .ci/run copies changed files to ~/.cache/pyralog/checkout, and builds there. The cache keeps
      # the times of those sources, so cargo does not compile unchanged libraries again.
      # Other dependencies or profiles begin a new cache, because cargo never removes old files.
      - uses: actions/cache/restore@v4
        id: cache
        with:
          path: |
            ~/.cache/pyralog
            ~/.cargo/registry
          key: ubuntu-24.04-${{ hashFiles('rust-toolchain.toml', 'Cargo.toml', 'Cargo.lock') }}-${{ github.sha }}
          restore-keys: ubuntu-24.04-${{ hashFiles('rust-toolchain.toml', 'Cargo.toml', 'Cargo.lock') }}-
      # The tests of power failures and network cuts need root. The time limit is below that of the
      # job, so that a run that hangs still uploads its logs.
      - name: Run .ci/run
        timeout-minutes: 120
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run
      # Only root can read some of the files, and an artifact refuses file names with a colon.
      - name: Pack the logs and seeds
        if: failure()
        run: |
          sudo tar --sparse --ignore-failed-read -czf "$RUNNER_TEMP/test-results.tar.gz" \
              -C ~/.cache/pyralog/checkout target/test-results
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: test-results-${{ github.run_attempt }}
          path: ${{ runner.temp }}/test-results.tar.gz
      # All caches of a repository share 10 GB. So only main saves one, without executables and
      # incremental state. Build scripts and procedural macros stay.
      - name: Trim the cache
        id: trim
        if: ${{ !cancelled() && github.ref == 'refs/heads/main' && steps.cache.outputs.cache-hit != 'true' }}
        run: |
          sudo chown -R "$(id -u):$(id -g)" ~/.cache/pyralog ~/.cargo/registry
          cd ~/.cache/pyralog/checkout/target
          rm -rf debug/incremental test-results
          find debug -type f -executable ! -name '*.so' ! -name 'build?script?*' -delete
          du -sh ~/.cache/pyralog
      - uses: actions/cache/save@v4
        if: ${{ !cancelled() && steps.trim.outcome == 'success' }}
        with:
          path: |
            ~/.cache/pyralog
            ~/.cargo/registry
          key: ${{ steps.cache.outputs.cache-primary-key }}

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
