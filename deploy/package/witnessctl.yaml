# A separate package, because a machine may run both a node and an agent, and two packages cannot own the same file.
name: witnessctl
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: database
maintainer: witnessd <https://github.com/witnessd/witnessd/issues>
homepage: https://github.com/witnessd/witnessd
license: Apache-2.0
description: |
  automatic failover for database pairs: command-line client
  witnessctl lists the database pairs that a witness manages, shows whether
  each is ready to fail over, and performs administrative operations.
contents:
  - {src: "${PROGRAMS}/witnessctl", dst: /usr/bin/witnessctl, expand: true, file_info: {mode: 0755}}
  - {src: "${TEXTS}/witnessctl.1", dst: /usr/share/man/man1/witnessctl.1, expand: true, file_info: {mode: 0644}}
  - src: "${TEXTS}/witnessctl.bash"
    dst: /usr/share/bash-completion/completions/witnessctl
    expand: true
    file_info: {mode: 0644}
  - src: "${TEXTS}/witnessctl.fish"
    dst: /usr/share/fish/vendor_completions.d/witnessctl.fish
    expand: true
    file_info: {mode: 0644}
  - src: "${TEXTS}/witnessctl.zsh"
    dst: /usr/share/zsh/vendor-completions/_witnessctl
    expand: true
    packager: deb
    file_info: {mode: 0644}
  - src: "${TEXTS}/witnessctl.zsh"
    dst: /usr/share/zsh/site-functions/_witnessctl
    expand: true
    packager: rpm
    file_info: {mode: 0644}
  # Alert rules for Prometheus and a dashboard for Grafana.
  - src: deploy/monitoring/{alerts.yaml,pairs.yaml,dashboard.json}
    dst: /usr/share/witnessd/monitoring/
    file_info: {mode: 0644}
  # The manual that messages cite. Minimal systems discard the files in /usr/share/doc.
  - {src: docs/, dst: /usr/share/witnessd/docs, file_info: {mode: 0644}}
  - {src: ../../witnessd/docs, dst: /usr/share/doc/witnessctl/docs, type: symlink}
  - {src: LICENSE, dst: /usr/share/doc/witnessctl/copyright, file_info: {mode: 0644}}
  - {src: CHANGELOG.md, dst: /usr/share/doc/witnessctl/CHANGELOG.md, file_info: {mode: 0644}}
