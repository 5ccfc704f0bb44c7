# Format, clippy and the tests, for every push and before a release. `.ci/run` checks much more, on Linux.
name: test

on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

env:
  # The rust-version of Cargo.toml. A newer clippy would bring new warnings.
  RUSTUP_TOOLCHAIN: 1.100.1

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, macos-15, windows-2025]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install ${{ env.RUSTUP_TOOLCHAIN }} --profile minimal --component clippy --component rustfmt --no-self-update
      - run: cargo fmt --check --all
      - run: cargo clippy --workspace --all-targets --locked -- -D warnings
      - run: cargo test --locked
