# Runs `witness-agent conformance` on Microsoft's containers and replays each transcript against the fake.
# This workflow has been linted but never run: the project has had no access to Microsoft's images.
#
# Accepting Microsoft's license (https://go.microsoft.com/fwlink/?linkid=857698) is up to the repository's owner: check
# the box when you start a run, or set the repository variable SQLSERVER_ACCEPT_EULA to Y for the automatic runs.
name: SQL Server conformance

on:
  workflow_dispatch:
    inputs:
      accept_eula:
        description: I accept the license of SQL Server Developer edition
        type: boolean
        default: false
  schedule:
    - cron: "17 3 * * 1"
  pull_request:
    paths:
      - agent/engine/sqlserver/**
      - deploy/sqlserver/**
      - .github/workflows/sqlserver.yaml
      - go.mod

permissions:
  contents: read

jobs:
  conformance:
    name: SQL Server ${{ matrix.version }}
    # A manual run without consent fails and says why.
    if: github.event_name == 'workflow_dispatch' || vars.SQLSERVER_ACCEPT_EULA == 'Y'
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        version: ["2019", "2022", "2025"]
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version-file: go.mod
      - name: Run the checks and replay the transcript
        timeout-minutes: 40
        env:
          ACCEPT_EULA: ${{ inputs.accept_eula && 'Y' || vars.SQLSERVER_ACCEPT_EULA }}
          VERSION: ${{ matrix.version }}
        run: deploy/sqlserver/conformance.sh "$VERSION"
      - name: Upload the transcript and the logs
        if: always()
        uses: actions/upload-artifact@v7
        with:
          name: sqlserver-${{ matrix.version }}
          path: bin/sqlserver-${{ matrix.version }}/
