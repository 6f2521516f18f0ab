# Runs each job of make nightly on a machine of its own, because GitHub ends a job after six hours.
# This workflow has been linted but never run.
name: Nightly

on:
  workflow_dispatch:
  schedule:
    - cron: "23 1 * * *"

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    outputs:
      jobs: ${{ steps.list.outputs.jobs }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
      - id: list
        shell: bash
        run: make nightly LIST=1 | jq -Rnr '"jobs=\([inputs | split(" ")[0]] | unique)"' >>"$GITHUB_OUTPUT"

  run:
    name: ${{ matrix.job }}
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --volume /dev:/dev
    strategy:
      fail-fast: false
      matrix:
        job: ${{ fromJSON(needs.list.outputs.jobs) }}
    env:
      JOB: ${{ matrix.job }}
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # compat builds the releases
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - if: matrix.job == 'versions' || matrix.job == 'upgrades' # PostgreSQL 16 comes from conda-forge
        uses: mamba-org/setup-micromamba@v3
      - if: matrix.job == 'apps'
        uses: actions/setup-node@v7
        with:
          node-version: "26"
      - run: make tools FOR="$JOB"
      - run: make nightly RUN="$JOB"
      - if: always()
        run: sed 's/^/    /' bin/nightly-*/table.txt >>"$GITHUB_STEP_SUMMARY"
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.job }}
          path: bin/nightly-*/
