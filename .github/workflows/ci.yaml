# The tiers that .ci/run runs, each on a machine of its own. This workflow has been linted but never run.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  plain:
    name: make ${{ matrix.tier }} as a plain user on ${{ matrix.os }}
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        include:
          - {tier: test, os: ubuntu-24.04}
          - {tier: test, os: macos-15}
          - {tier: searches, os: ubuntu-24.04}
          - {tier: race, os: ubuntu-24.04}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
      - run: make ${{ matrix.tier }}

  debian:
    name: make ${{ matrix.tier }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # make tools needs Debian. The labs need network namespaces, nftables and loop devices.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --volume /dev:/dev
    strategy:
      fail-fast: false
      matrix:
        tier: [static, e2e]
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - run: make tools
      - run: make ${{ matrix.tier }} SEED=1 SLACK=5
      - if: failure() && matrix.tier == 'e2e'
        uses: actions/upload-artifact@v7
        with:
          name: e2e
          path: bin/
