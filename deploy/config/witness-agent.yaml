# Configuration of witness-agent, one per database host.
# Every key is shown with its default, except those marked "site", which you must set.
# Unknown keys are errors. `witness-agent config check --config FILE` prints the effective values.

# The name of this host in pairs. (site)
host: db1

# Location labels: site, and any failure domains within a site, such as rack or hypervisor. The witness warns if both
# hosts of a pair share a failure domain, and `witnessctl what-if` shows the effect of losing one.
# Example: {site: north, rack: 4, hypervisor: esx3}
place: {}

# Persistent state: the epoch file of each instance. Use a disk that survives a crash. If the state is lost, the agent
# waits for one lease. Never restore an old copy: that can cause a split brain.
state_dir: /var/lib/witness-agent

# Runtime state, valid until the next boot.
run_dir: /run/witness-agent

witness:
  # Addresses of all witness nodes. The agent keeps a session with the leader and one spare node, and discovers added
  # nodes automatically. (site)
  endpoints: ["witness1:7401", "witness2:7401", "witness3:7401"]

# This host's identity: a certificate for witness://WITNESS/host/db1, its key (mode 0600) and the trusted CAs. Issue
# them with `witnessctl certs` or your own CA: see docs/guides/certificates.md. Replaced files take effect within seconds, without
# a restart. The agent does not start without them.
tls:
  cert: /etc/witnessd/tls/tls.crt
  key: /etc/witnessd/tls/tls.key
  ca: /etc/witnessd/tls/ca.crt
  # Certificate revocation lists (PEM); empty: revoked.crl next to ca, if it exists.
  revoked: ""

link:
  # Where this agent listens for the agent of its partner host.
  listen: ":7412"
  # How the partner reaches it. (site)
  advertise: "db1:7412"

http:
  # Health checks for load balancers, which return 200 or 503 by role and write lease: /primary /mirror /replica?lag=
  # /health /readiness /liveness. Also /metrics for Prometheus. Empty disables the listener.
  listen: "127.0.0.1:7413"

log:
  level: info # debug, info, warn, error
  format: text # text, json

# When this host is reported as sick; see docs/guides/busy-and-sick-hosts.md. 0 selects the default. The defaults for
# disks come from emulated disks, not from failing hardware.
sick:
  # A disk is slow if it stays below both of these in the time that it is busy.
  disk_min_iops: 50
  disk_min_mb_per_second: 5
  # How long a disk must be slow or hung; at least 5s. Set it above the time that your storage takes to change paths.
  disk_timeout: 10s
  # A database that waits for idle CPUs, as under a quota, is starved if it gets less than this share of one CPU.
  min_cpu_percent: 50

fence:
  # How clients are cut off when the write lease expires. auto uses the strongest level that works on this host.
  #   kernel    nftables closes the database port, even if the whole host is frozen
  #   gate      clients reach the database only through the agent's TCP proxy (see gate.exclusive)
  #   watchdog  another process stops the database if the agent is dead or frozen; it runs at every level
  # With kernel, the agent refuses to start without kernel support. `witness-agent doctor` tests it.
  level: auto # auto, kernel, gate, watchdog
  # The agent's nftables table. Nothing else may modify it, so two agents on one host need different tables.
  table: witness_agent
  # Let clients through the kernel fence to read from a replicating mirror or replica (hot standby).
  mirror_reads: true
  # A watchdog device that restarts the host when this agent hangs, such as /dev/watchdog; empty: none.
  watchdog_device: ""

# Commands that run when an instance's role changes, in this form:
#   - on: [primary, mirror, replica, fenced] # empty: these four; "releasing" precedes a switchover, which waits
#     instances: [main]             # empty: all
#     command: [/usr/local/bin/role-changed, --quiet]
#     timeout: 30s
# docs/guides/hooks.md lists their environment variables. Their results are recorded in the pair's events.
hooks: []

# Scripts that `witnessctl fleet run NAME` runs once on this host while it has no primary. An operator can choose only
# the name. They must not restart the agent. Example:
#   minor-upgrade: {command: [/usr/local/sbin/upgrade-postgres], timeout: 1h}
programs: {}

# On a node of a two-node corosync cluster (Pacemaker, Proxmox), this section makes the witness its quorum device.
# Linux only. `cluster: {}` selects these defaults. With it, instances may be empty; link and fence are then unused.
#   cluster:
#     listen: "127.0.0.1:543" # for corosync-qdevice; loopback only, and only root may connect
#     corosync_conf: /etc/corosync/corosync.conf

# The database instances that this agent manages, starts and stops. (site)
instances:
  - name: main
    engine: postgres
    # Settings, plugins and files that may differ from the partner's without a warning, such as [timezone, "log_*"].
    # For PostgreSQL and MariaDB. One host's list is enough. Critical differences cannot be accepted.
    accepted_differences: []
    # Built-in TCP proxy: clients that connect to the gate of either host always reach the primary.
    gate:
      # Where clients connect (":6432"); empty: no gate.
      listen: ""
      # Where the partner's gate reaches this one (host:port); needed if listen names no host.
      advertise: ""
      # Networks and addresses that may connect; empty: all.
      allow: []
      # Connection limit, including clients that wait for a primary.
      max_connections: 5000
      # How long a new connection waits while there is no primary, during a switchover for example.
      wait: 15s
      # Send the client's address to the database by PROXY protocol, version 2, which the database must understand.
      proxy_protocol: false
      # Set this if clients can reach the database only through gates. The gate then acts as a fence, because it closes
      # when the agent dies.
      exclusive: false
    # Virtual IP addresses, assigned only to the host that may accept writes. Use the same list on both hosts, and make
    # the database (or the gate) listen on all addresses.
    vip:
      # For example [10.0.0.9, "fd00::9"]. Add a prefix length if the address needs its own subnet. Empty: none.
      addresses: []
      # Where they are added; empty: the interface whose subnet has the address.
      interface: ""
    # PgBouncers to pause during a switchover. Use the same values on both hosts.
    pgbouncer:
      # Their admin consoles, such as ["host=pool1 port=6432 user=witness passfile=/etc/witnessd/pgbouncer.pass"].
      consoles: []
      # The PgBouncer databases that point to this pair.
      databases: []
      # How long running transactions may take to finish. New transactions wait meanwhile.
      wait: 500ms
      # true: a switchover retries and finally fails instead of cutting longer transactions. A shutdown still cuts them.
      drain: false
    postgres:
      # Directory of the PostgreSQL binaries; empty: the version of data_dir, or the newest if there is no data.
      bin_dir: ""
      # The parent directory must be writable by os_user and have space for a second copy, because a clone is written
      # next to data_dir and then replaces it. (site)
      data_dir: /var/lib/postgresql/15/main
      # Path of postgresql.conf; empty: the one in data_dir. The agent adds one include line to it.
      config_file: ""
      # Where the server's standard error goes; empty: data_dir + ".log".
      log_file: ""
      # Where the server listens, and how the partner's server reaches it (empty: as listen). (site)
      listen: "db1:5432"
      advertise: ""
      # Socket directory for the agent's connections. pg_hba.conf needs local peer or trust rules for superuser, for
      # both databases and replication.
      socket_dir: /var/run/postgresql
      # The server's listen_addresses and unix_socket_directories, such as "10.0.0.1, ::1" and "/run/postgresql, /tmp".
      # They override postgresql.conf. The host of listen, and socket_dir, are added if they are missing.
      listen_addresses: ""
      socket_dirs: ""
      os_user: postgres
      superuser: postgres
      database: postgres
      # The replication role, and its password file (readable by os_user only).
      replication_user: witness_replication
      replication_passfile: ""
      # Replication uses TLS, and trusts the certificate that the primary's agent sends. An sslmode here replaces that
      # check. The keys are libpq's sslmode, sslrootcert, sslcert and sslkey.
      replication_tls: {}
      rejoin:
        # To rejoin a former primary as the mirror, the agent tries streaming, then pg_rewind, then a clone
        # that replaces the data directory.
        allow_rewind: true
        allow_clone: true
        # How many replaced data directories to keep, newest first. This counts only directories that provably hold no
        # unique commits; the others are never deleted automatically.
        keep_diverged: 1
        # Rate limit for pg_basebackup ("100M" is 100 MB/s); empty: no limit.
        clone_rate: ""
        # Shell command that restores a base backup into $PGDATA, such as "pgbackrest --stanza=sales restore". A clone
        # tries it first, and falls back to pg_basebackup.
        clone_command: ""
      # Physical replication slots that must survive a failover, such as [barman]. Use the same list on all hosts.
      backup_slots: []
      # What `witnessctl pair configure` may add to shared_preload_libraries. A library runs with os_user's privileges.
      allowed_libraries: [auto_explain, pg_prewarm, pg_stat_statements, pg_trgm]
      # Settings that override postgresql.conf when the agent starts the server.
      settings: {}
      # Environment variables of the server, such as {PGBACKREST_STANZA: sales}. They override the file "environment"
      # beside postgresql.conf and what an adopted server had. The agent's own environment is never passed on.
      environment: {}
  # The demo database (demodb), for trying the witness without a real one. For SQL Server, see
  # witness-agent-sqlserver.yaml. Initialize the first host with `demodb init --dir /var/lib/demodb`; the second host
  # clones it.
  # Then: witnessctl pair create NAME --host db1=try --host db2=try
  # - name: try
  #   engine: demo
  #   demo:
  #     # Path of demodb; empty: next to the agent's binary, or else in PATH.
  #     program: ""
  #     # The data directory. (site)
  #     data_dir: /var/lib/demodb
  #     # Where demodb listens for clients and its mirror, and how others reach it (empty: as listen). (site)
  #     listen: "127.0.0.1:7480"
  #     advertise: ""
  #     rejoin:
  #       # Allow a clone to replace damaged data.
  #       allow_clone: true
  #       # Keep the data that a rewind or a clone discards, in the data directory.
  #       keep_diverged: true
