name: CI

on:
  push:
    branches: [main]
  pull_request:
  # The release workflow runs these jobs before it publishes anything.
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    name: ${{ matrix.steps }}
    runs-on: ubuntu-latest
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        steps: [format python_lints mutants_fit lints docs, tests tour python_tests, scenarios]
    env:
      # The runner has multicast, link-local IPv6 and /dev/full, so no test may skip itself.
      BRUIT_NO_SKIP: 1
    steps:
      - uses: actions/checkout@v7
      # A new Rust release must not fail an unchanged commit, so the compiler is fixed. The other workflows name it too.
      - uses: dtolnay/rust-toolchain@1.100.1
        with:
          components: clippy, rustfmt
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.steps }}
      - run: .ci/run ${{ matrix.steps }}

  # On Windows, the agent's tests compile to nothing, because the agent needs Unix.
  platforms:
    name: tests on ${{ matrix.os }}
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    steps:
      - uses: actions/checkout@v7
      - uses: dtolnay/rust-toolchain@1.100.1
      - uses: Swatinem/rust-cache@v2
      - run: cargo test --locked --workspace --no-fail-fast

  # Users have the newest compiler. A failure here must not block the release of an unchanged commit.
  stable:
    name: tests with stable Rust
    if: github.workflow != 'Release'
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: dtolnay/rust-toolchain@stable
      - uses: Swatinem/rust-cache@v2
      - run: cargo test --locked --workspace --no-fail-fast
