name: witnessd
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: database
maintainer: witnessd <https://github.com/witnessd/witnessd/issues>
homepage: https://github.com/witnessd/witnessd
license: Apache-2.0
description: |
  automatic failover for database pairs: witness node
  Three nodes agree on which host of a pair may accept writes. Configure the
  node in /etc/witnessd/witnessd.yaml, then: systemctl enable --now witnessd
depends: [witnessctl]
overrides:
  deb:
    depends: [witnessctl, passwd]
  rpm:
    depends: [witnessctl, shadow-utils]
contents:
  - {src: "${PROGRAMS}/witnessd", dst: /usr/bin/witnessd, expand: true, file_info: {mode: 0755}}
  - {src: "${TEXTS}/witnessd.1", dst: /usr/share/man/man1/witnessd.1, expand: true, file_info: {mode: 0644}}
  - src: "${TEXTS}/witnessd.bash"
    dst: /usr/share/bash-completion/completions/witnessd
    expand: true
    file_info: {mode: 0644}
  - src: deploy/systemd/witnessd.service
    dst: /usr/lib/systemd/system/witnessd.service
    file_info: {mode: 0644}
  # No configuration is installed in /etc: every site writes its own, and an upgrade must not ask about it.
  - {src: deploy/config/witnessd.yaml, dst: /usr/share/witnessd/witnessd.yaml, file_info: {mode: 0644}}
  # These two directories must match those in the agent's package. Keys are protected by their own file modes.
  - {dst: /etc/witnessd, type: dir, file_info: {mode: 0755}}
  - {dst: /etc/witnessd/tls, type: dir, file_info: {mode: 0755}}
  - {dst: /var/lib/witnessd, type: dir, file_info: {mode: 0700, owner: witnessd, group: witnessd}}
  - {src: LICENSE, dst: /usr/share/doc/witnessd/copyright, file_info: {mode: 0644}}
scripts:
  preinstall: deploy/package/witnessd.preinstall
  postinstall: deploy/package/witnessd.postinstall
  preremove: deploy/package/witnessd.preremove
  postremove: deploy/package/witnessd.postremove
