name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    # The package runs on systems whose C and C++ libraries are as new as those here.
    container:
      image: rust:bookworm
      # For the Debian that the package is tested in.
      options: --privileged
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update
      # RocksDB's C++ takes minutes to compile.
      - uses: actions/cache@v5
        with:
          path: ~/.cache/blob-info-snapshot
          key: ${{ hashFiles('Cargo.lock') }}-${{ github.sha }}
          restore-keys: ${{ hashFiles('Cargo.lock') }}-
      - uses: lycheeverse/lychee-action@v2
        with:
          args: --offline --include-fragments '**/*.md'
      - run: .ci/run
      - run: CARGO_TARGET_DIR="$HOME/.cache/blob-info-snapshot" cargo xtask dist --test --yes
      - uses: actions/upload-artifact@v6
        if: startsWith(github.ref, 'refs/tags/')
        with:
          name: packages
          path: ~/.cache/blob-info-snapshot/dist
