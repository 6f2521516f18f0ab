# Configuration of witnessd, one per witness node.
# Every key is shown with its default, except those marked "site", which you must set.
# Unknown keys are errors. `witnessd config check --config FILE` prints the effective values.

# The name of this node, one of those in `nodes`. (site)
node: n1

# The Raft log and snapshots. If this directory is lost, the node cannot vote until it has caught up with the others:
# see docs/guides/nodes.md.
data_dir: /var/lib/witnessd

# The initial nodes of the witness: three or five. Use the same list on every node. It is read at the first start, and
# by `witnessd recover` after an address change. A new witness starts once all of them are running and empty.
# Omit the list on a node that waits for `witnessctl node add`, and set both `advertise` keys below. (site)
nodes:
  - id: n1
    raft: "witness1:7400"
    api: "witness1:7401"
  - id: n2
    raft: "witness2:7400"
    api: "witness2:7401"
  - id: n3
    raft: "witness3:7400"
    api: "witness3:7401"

# Location labels: site, and any failure domains within a site, such as rack or hypervisor. The witness warns if two
# nodes share a failure domain, and `witnessctl what-if` shows the effect of losing one.
# Example: {site: north, rack: 4, hypervisor: esx3}
place: {}

# Connections between the nodes.
raft:
  listen: ":7400"
  # How the other nodes reach this one; default: its address in `nodes`. (site)
  advertise: "witness1:7400"
  # local: nodes within 20 ms of each other; a lost leader is replaced in about half a second.
  # wide: nodes within 200 ms of each other; one to two seconds.
  profile: local

# Connections from agents, witnessctl, and nodes that forward requests.
api:
  listen: ":7401"
  # How they reach this node; default: its address in `nodes`. (site)
  advertise: "witness1:7401"

# /metrics for Prometheus and /healthz (200 while this node has a leader, else 503). Empty turns it off.
http:
  listen: "127.0.0.1:7402"
  # Also serve `witnessctl console` as a read-only dashboard. Anyone who can reach the port sees all pairs, hosts,
  # addresses and events, without a certificate.
  console: false

# This node's identity: a certificate for witness://WITNESS/node/n1, its key (mode 0600) and the trusted CAs. Issue them
# with `witnessctl certs` or your own CA: see docs/guides/certificates.md. Replaced files take effect within seconds, without a
# restart. The node does not start without them.
tls:
  cert: /etc/witnessd/tls/tls.crt
  key: /etc/witnessd/tls/tls.key
  ca: /etc/witnessd/tls/ca.crt
  # Certificate revocation lists (PEM); empty: revoked.crl next to ca, if it exists.
  revoked: ""

# The CA certificate and key, if the witness should issue and renew host certificates (`witness-agent setup` and
# `enroll`). They must match on every node, because the leader signs. Empty: you issue and renew them with `witnessctl
# certs host` or your own CA. Anyone with this key can impersonate any node, host or user, so weigh that against the
# convenience. Replaced files take effect within seconds.
authority:
  cert: ""
  key: ""
  # Certificate lifetime in days. An agent renews its certificate after two thirds of it.
  days: 30

# A command that cuts a database host off from its clients (STONITH): power, hypervisor or switch port. If a standalone
# primary is unreachable, a forced failover needs this command or an operator's confirmation that the host is off. The
# host's name is appended as the last argument. Exit code 0 must mean that the host is cut off. That affects all of its
# pairs, so the command runs only for an admin who may change each of them. The leader runs it: install it on every
# node.
fencing:
  command: []
  timeout: 30s

# Automatic backups for `witnessd restore`: see docs/guides/recovery.md. Every node writes its own, readable by its user
# only: at each interval, and when pairs or their hosts change. Copy them to another machine, or they are lost with the
# node's disk.
backup:
  # Empty: backups in data_dir. Another directory needs ReadWritePaths= in the systemd unit.
  dir: ""
  # 0 turns all of them off.
  interval: 1h
  # How many periodic backups are kept. Up to 5 of those written for a change are kept too.
  keep: 24

# Webhooks receive pair events in order and at least once, signed as standardwebhooks.com describes. The leader sends
# them, so use the same list and secrets on every node. Delivery progress is stored by name; a new name receives only
# future events.
#   - name: pager
#     url: "https://pager.example/witness"
#     # Signing keys, one per line: whsec_ followed by at least 24 bytes in base64. Each key adds a signature.
#     secret_file: /etc/witnessd/pager.secret
#     events: [PROMOTED, EXPOSED, PROCEDURE_FAILED, HOOK_FAILED] # kinds of `witnessctl events`; [] means all
#     pairs: ["payroll-*", sales] # pair names, * is a wildcard; [] means all
#     timeout: 5s # per request, 1s to 1m
webhooks: []

log:
  level: info # debug, info, warn, error
  format: text # text, json
