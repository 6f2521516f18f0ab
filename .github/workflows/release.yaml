# Checks and builds a tagged commit, and attaches the unsigned files to a draft release. Started by hand, it only builds.
# This workflow has been linted but never run.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      CGO_ENABLED: 0
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # make release compares the tag with internal/version/VERSION
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          check-latest: true # for the fixes in the standard library
          cache: false # nothing from another run goes into a release
      - name: Check for reachable vulnerabilities
        run: |
          go install golang.org/x/vuln/cmd/govulncheck@v1.11.0
          for system in linux windows darwin; do
            GOOS=$system govulncheck ./cmd/... ./client/...
          done
      - run: make test FULL=1
      - run: make release
      - name: Build the images
        run: |
          archive=$(basename bin/release/witnessd_*_linux_amd64.tar.gz)
          build() { docker build -f deploy/container/Containerfile --build-arg "ARCHIVE=$archive" "$@" bin/release; }
          build -t localhost/witnessd
          for base in postgres:18 mariadb:11.8; do
            build -t "localhost/witnessd-${base%:*}" --target host --build-arg "BASE=docker.io/library/$base"
          done
          images=${archive%.tar.gz}_images.tar.gz
          docker save localhost/witnessd{,-postgres,-mariadb} | gzip >"bin/release/$images"
          cd bin/release && sha256sum "$images" >>SHA256SUMS
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: bin/release/
          if-no-files-found: error

  # A job of its own, so that no code of the project or its dependencies runs with write access.
  draft:
    if: github.event_name == 'push'
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          TAG: ${{ github.ref_name }}
        run: |
          gh release create "$TAG" --draft --verify-tag --title "witnessd ${TAG#v}" \
            --notes "Read the [upgrade steps]($GITHUB_SERVER_URL/$GH_REPO/blob/$TAG/CHANGELOG.md) first.
          Verify a download with \`sha256sum --check --ignore-missing SHA256SUMS\`." \
            ./*.deb ./*.rpm ./*.tar.gz ./*.zip ./*.cdx.json SHA256SUMS
