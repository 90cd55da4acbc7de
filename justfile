# The usual commands. docs/develop/testing.md explains them.

[private]
default:
    @just --list

# Run the unoptimised server on localhost:2379
run *flags:
    cargo run -- {{ flags }}

# Run the README's tests, or those with these words in their names
test *filters:
    cargo test --workspace --lib --test keyspace --test server --test library -- --skip slow:: {{ filters }}

# Format the Rust code
fmt:
    cargo fmt --all

# Run the text checks, the lints and the quick unit tests
quick:
    .ci/run quick

# Run the gate, or `extended`, `full` or entries by name
ci *names:
    .ci/run {{ names }}
