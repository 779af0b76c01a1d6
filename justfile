# Tasks for contributors; `just` lists them. See CONTRIBUTING.md.
#
# Select packages with `--workspace`, never with `-p`. Another choice of packages gives shared
# crates other features, and cargo then compiles them again.

set positional-arguments
set shell := ["bash", "-cu"]

# The scripts have another default. With this value they share the builds of plain `cargo`.
export CARGO_TARGET_DIR := env("CARGO_TARGET_DIR", justfile_directory() / "target")

[private]
default:
    @just --list --unsorted

# Build the programs and all tests, without optimisation
build:
    cargo test --workspace --locked --no-run

# With a test among its targets, cargo selects the features of a test build.
[doc("Run pyralog without optimisation: just run dev --demo")]
run *arguments:
    cargo build --workspace --locked --bin pyralog --test cli
    "$CARGO_TARGET_DIR/debug/pyralog" "$@"

# Run tests that are not ignored; the arguments go to nextest: just test --test store
test *arguments:
    cargo nextest run --workspace --locked "$@"

# Run all tests that this machine can run; --full adds the long tests
test-all *arguments:
    .ci/test "$@"

# Format the Rust code
fmt:
    cargo fmt --all

# Check the format and the lints of the Rust code
lint:
    cargo fmt --all --check
    cargo clippy --workspace --all-targets --locked -- -D warnings

# Check the dependencies against deny.toml
deny *checks:
    cargo deny --workspace --locked check "$@"

# Run the checks that every change must pass; --full adds the long runs
ci *arguments:
    .ci/run "$@"

# Build target/quick/pyralog, for measurements of the storage path
quick:
    tests/speed/build --profile quick --bin pyralog

# Build target/release/pyralog
release:
    tests/speed/build --release --bin pyralog

# Run a script of tests/speed: single-node, cluster, chain, librdkafka or store
speed script *arguments:
    "tests/speed/$1" "${@:2}"

# Build the container image
image:
    docker build --tag pyralog .
