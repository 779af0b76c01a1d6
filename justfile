# Tasks for contributors; `just` lists them. See CONTRIBUTING.md.
#
# The recipes that build without optimisation use `.ci/cached`, so `just ci` reuses their work.

set positional-arguments
set shell := ["bash", "-cu"]

[private]
default:
    @just --list --unsorted

# Build the programs and all tests, without optimisation
build:
    .ci/cached cargo test --workspace --locked --no-run

# Run pyralog without optimisation: just run dev --demo
run *arguments:
    .ci/cached cargo build --locked
    "${PYRALOG_CACHE:-$HOME/.cache/pyralog}/checkout/target/debug/pyralog" "$@"

# Run tiers 1 and 2 of the tests, or those of an area, a crate or a name: just test storage/log retention
test *arguments:
    .ci/cached .ci/test "$@"

# Run tier 3, planted bugs and random seeds: just soak 20
soak minutes *arguments:
    .ci/cached .ci/soak "$@"

# Print the lines of production code, without blanks and comments, and the words of the manual
size:
    @python3 -Bm tests.runner.size

# Format the Rust code
fmt:
    cargo fmt --all

# Check the format and the lints of the Rust code
lint:
    cargo fmt --all --check
    .ci/cached cargo clippy --workspace --all-targets --locked -- -D warnings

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
