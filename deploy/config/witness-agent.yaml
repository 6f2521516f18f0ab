# Configuration of witness-agent, one per database host.
# Every key is shown with its default, except those marked "site", which you must set.
# Unknown keys are errors. `witness-agent config check --config FILE` prints what is in force.

# The name of this host, as pairs name it. (site)
host: db1

# Where it stands, in keys of your own: site, and what may fail as a whole within a site, such as rack or hypervisor. You
# are warned of a pair with both hosts in one of these, and `witnessctl what-if` says what the loss of one would do.
# Example: {site: north, rack: 4, hypervisor: esx3}
place: {}

# What the agent must not forget: the epoch file of each instance. Put it on a disk that survives a crash. If it is
# lost, the agent waits for one lease; restoring an old copy of it can cause a split brain.
state_dir: /var/lib/witness-agent

# What matters only until the next boot.
run_dir: /run/witness-agent

witness:
  # Addresses of all nodes. The agent keeps a session with each, and learns about added ones by itself. (site)
  endpoints: ["witness1:7401", "witness2:7401", "witness3:7401"]

# Who this host is: a certificate with the name witness://WITNESS/host/db1, its key (mode 0600), and the trusted
# authorities. Make them with `witnessctl certs` or your own authority: see docs/security.md. Replaced files take effect
# within seconds, without a restart. Without certificates the agent does not start.
tls:
  cert: /etc/witnessd/tls/tls.crt
  key: /etc/witnessd/tls/tls.key
  ca: /etc/witnessd/tls/ca.crt
  # Revocation lists (CRL, PEM) of these authorities; empty: revoked.crl beside ca, if it exists.
  revoked: ""

link:
  # Where this agent listens for the agent of its partner host.
  listen: ":7412"
  # How the partner reaches it. (site)
  advertise: "db1:7412"

http:
  # /primary /mirror /replica?lag= /health /readiness /liveness for load balancers (200 or 503 by the right to serve),
  # /metrics for Prometheus.
  # Empty turns it off.
  listen: "127.0.0.1:7413"

log:
  level: info # debug, info, warn, error
  format: text # text, json

fence:
  # What ends the right to serve if this agent cannot: auto takes the strongest that works on this host.
  #   kernel  nftables closes the service port when the right runs out, whatever has happened to the agent
  #   gate    clients reach the database through the agent's gate only (see gate.exclusive)
  #   engine  the agent's own process stops the database
  # With kernel the agent does not start if the kernel cannot do it. `witness-agent doctor` tries it.
  level: auto # auto, kernel, gate, engine
  # The nftables table of this agent. Nobody else may write to it: two agents on one host need one each.
  table: witness_agent
  # Clients may read at a mirror while it follows (PostgreSQL's hot standby) through the kernel fence.
  mirror_reads: true
  # A watchdog device that restarts the host when this agent hangs, such as /dev/watchdog; empty: none.
  watchdog_device: ""

# Commands that run when an instance's role changes, in this form:
#   - on: [primary, mirror, fenced] # empty: these three; "releasing" comes before a switchover, which waits for it
#     instances: [main]             # empty: all
#     command: [/usr/local/bin/role-changed, --quiet]
#     timeout: 30s
# docs/operations.md lists their environment variables. Their results are recorded in the pair's events.
hooks: []

# Programs that `witnessctl fleet run NAME` runs on this host, once, while no primary is here. An operator can only name
# them. They must not restart the agent. Example:
#   minor-upgrade: {command: [/usr/local/sbin/upgrade-postgres], timeout: 1h}
programs: {}

# The database instances that this agent owns: it starts and stops them. (site)
instances:
  - name: main
    engine: postgres
    # The instance's own TCP gate: clients that connect to the gate of either host always reach the primary.
    gate:
      # Where clients connect (":6432"); empty: no gate.
      listen: ""
      # Where the partner's gate reaches this one (host:port); needed if listen names no host.
      advertise: ""
      # Networks and addresses that may connect; empty: all.
      allow: []
      # The largest number of clients, including those that wait.
      max_connections: 5000
      # How long a new connection waits while there is no primary, during a switchover for example.
      wait: 15s
      # Send the client's address to the database by PROXY protocol, version 2, which the database must understand.
      proxy_protocol: false
      # Clients can reach the database only through gates. Then a dead agent is a closed gate, and so a fence.
      exclusive: false
    # Virtual addresses: they are on the host that may serve, and nowhere else. Give both hosts the same, and let the
    # database (or the gate) listen on every address.
    vip:
      # Such as [10.0.0.9, "fd00::9"], with a prefix length if the address brings a subnet with it; empty: none.
      addresses: []
      # Where they are added; empty: the interface whose subnet has the address.
      interface: ""
    # PgBouncers in front of the pair, which hold their clients while a planned change lasts. The same on both hosts.
    pgbouncer:
      # Their admin consoles, such as ["host=pool1 port=6432 user=witness passfile=/etc/witnessd/pgbouncer.pass"].
      consoles: []
      # Which of their databases lead to this pair.
      databases: []
      # How long transactions may take to end before the primary stops all the same. New ones wait for as long.
      wait: 500ms
    postgres:
      # Directory of the PostgreSQL programs; empty: those of the data's version, or the newest if there are no data.
      bin_dir: ""
      # Its parent must be writable for os_user and have room for a second copy, because a clone is made beside it
      # and then replaces it. (site)
      data_dir: /var/lib/postgresql/15/main
      # The administrator's configuration; empty: postgresql.conf in data_dir. One include line is added to it.
      config_file: ""
      # Where the server's standard error goes; empty: data_dir + ".log".
      log_file: ""
      # Where the server listens, and how the partner's server reaches it (empty: as listen). (site)
      listen: "db1:5432"
      advertise: ""
      # Socket directory for the agent's own connections: pg_hba.conf must let superuser in over it, by peer or
      # trust, both to databases and for replication.
      socket_dir: /var/run/postgresql
      os_user: postgres
      superuser: postgres
      database: postgres
      # The role as which a mirror connects to its primary, and its password file (readable by os_user only).
      replication_user: witness_replication
      replication_passfile: ""
      # libpq's sslmode, sslrootcert, sslcert, sslkey for these connections.
      replication_tls: {}
      rejoin:
        # An old primary first attaches as it is; if its history has diverged, pg_rewind may undo that;
        # if that cannot help, a new clone may replace the data directory.
        allow_rewind: true
        allow_clone: true
        # How many replaced data directories stay beside the new one, newest first.
        keep_diverged: 1
        # The highest speed of a clone ("100M" is 100 MB/s); empty: no limit.
        clone_rate: ""
      # Settings that override postgresql.conf when the agent starts the server.
      settings: {}
      # Environment variables of the server, such as {PGBACKREST_STANZA: sales}. They override the file "environment"
      # beside postgresql.conf and what an adopted server had. The agent's own environment is never passed on.
      environment: {}
  # The demonstration database (demodb), to try the witness without one of your own; the engines for SQL Server are in
  # witness-agent-sqlserver.yaml. On the first host make its data: demodb init --dir /var/lib/demodb; the other copies it.
  # Then: witnessctl pair create NAME --host db1=try --host db2=try
  # - name: try
  #   engine: demo
  #   demo:
  #     # The program demodb; empty: beside this agent's, else in PATH.
  #     program: ""
  #     # This host's copy. (site)
  #     data_dir: /var/lib/demodb
  #     # Where demodb listens for clients and its mirror, and how others reach it (empty: as listen). (site)
  #     listen: "127.0.0.1:7480"
  #     advertise: ""
  #     rejoin:
  #       # A new copy may replace a damaged one.
  #       allow_clone: true
  #       # What a rewind cuts off, and what a clone replaces, stays in the data directory.
  #       keep_diverged: true
