# Development on other machines. No release waits for these jobs.
name: Platforms

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  arm64:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - run: cargo xtask demo --yes
      # Without CI, a test that needs root or a server skips itself.
      - run: env -u CI cargo xtask test --yes

  macos:
    runs-on: macos-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - run: cargo xtask demo --yes
      - run: cargo xtask regen-golden --check
      # Many other tests need /proc or GNU tools.
      - run: cargo test --locked --test it --test blob_id -- 'golden::' 'vectors::' 'in_place::'
