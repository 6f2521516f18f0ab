# Configuration of witnessd, one per witness node.
# Every key is shown with its default, except those marked "site", which you must set.
# Unknown keys are errors. `witnessd config check --config FILE` prints what is in force.

# The name of this node, one of those in `nodes`. (site)
node: n1

# The replicated log and its snapshots. If this directory is lost, the node has no vote until it has caught up with the
# others: see docs/nodes.md.
data_dir: /var/lib/witnessd

# The first nodes of the witness: three, or five. The list is the same in each node's file. It matters at the first
# start, and for `witnessd recover` after the addresses have changed. A new witness starts when all of them run. (site)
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

# true for a node that will be added to a running witness with `witnessctl node add`: it waits for that. It needs no
# list of nodes, but both `advertise` keys below.
join: false

# Where this node stands, in keys of your own: site, and what may fail as a whole within a site, such as rack or
# hypervisor. You are warned of two nodes in one of these, and `witnessctl what-if` says what the loss of one would do.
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

# Connections from agents, witnessctl, and other nodes that pass on their calls.
api:
  listen: ":7401"
  # How they reach this node; default: its address in `nodes`. (site)
  advertise: "witness1:7401"

# /metrics for Prometheus and /healthz (200 while this node has a leader, else 503). Empty turns it off.
http:
  listen: "127.0.0.1:7402"
  # true: also the pages of `witnessctl console`, for a screen on a wall. They change nothing. Whoever reaches the port
  # sees all pairs, hosts, addresses and the history, without a certificate.
  console: false

# Who this node is: a certificate with the name witness://WITNESS/node/n1, its key (mode 0600), and the trusted
# authorities. Make them with `witnessctl certs` or your own authority: see docs/security.md. Replaced files take effect
# within seconds, without a restart. Without certificates the node does not start.
tls:
  cert: /etc/witnessd/tls/tls.crt
  key: /etc/witnessd/tls/tls.key
  ca: /etc/witnessd/tls/ca.crt
  # Revocation lists (CRL, PEM) of these authorities; empty: revoked.crl beside ca, if it exists.
  revoked: ""

# The authority's certificate and key, if the witness shall sign certificates of hosts (`witness-agent enroll`, and
# renewals). They must be the same on every node, because the leader signs. Empty: hosts get certificates from
# `witnessctl certs host` or your own authority, and you renew them. Whoever reads the key can be anybody: weigh that
# against the work that it saves. Replaced files take effect within seconds here too.
authority:
  cert: ""
  key: ""
  # How many days the certificates last; an agent renews its own after two thirds of them.
  days: 30

# A command that cuts a database host off from its clients: power, hypervisor, switch port. If a primary serves alone
# and does not answer, a forced failover needs this command, or an operator's word that the host is off. The host's name
# is added as the last argument; exit code 0 means that the host is certainly cut off. That affects all of its pairs, so
# the command is run only for an admin who may change each of them. The leader runs it: install it on every node.
fencing:
  command: []
  timeout: 30s

# Periodic backups for `witnessd restore`: see docs/recovery.md. Every node writes its own, readable by its user only.
# Copy them to another machine, or they are lost with the node's disk.
backup:
  # Empty: backups in data_dir. Another directory needs ReadWritePaths= in the systemd unit.
  dir: ""
  # 0 turns them off.
  interval: 1h
  # How many are kept.
  keep: 24

# Web addresses that are told what happens to pairs, in order and at least once, signed as standardwebhooks.com
# describes. The leader calls them, so write the same list into each node's file and copy the secret to each node. The
# witness remembers under its name how far a webhook has come; a new name starts with what happens from now on.
#   - name: pager
#     url: "https://pager.example/witness"
#     # The key that signs: whsec_ and base64 of 24 bytes or more; of several, one to a line, each signs.
#     secret_file: /etc/witnessd/pager.secret
#     events: [PROMOTED, EXPOSED, PROCEDURE_FAILED, HOOK_FAILED] # kinds of `witnessctl events`; [] means all
#     pairs: ["payroll-*", sales] # names of pairs, * stands for anything; [] means all
#     timeout: 5s # of one call, 1s to 1m
webhooks: []

log:
  level: info # debug, info, warn, error
  format: text # text, json
