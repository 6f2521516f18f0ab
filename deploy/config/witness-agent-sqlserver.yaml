# Configuration of witness-agent for SQL Server, here on Windows with database mirroring. See witness-agent.yaml for the
# other keys. Every key of the sqlserver section is shown with its default, except those marked "site", which you must
# set. docs/reference/sql-server.md explains how to choose an engine.

# The name of this host in pairs. (site)
host: sql1
witness:
  endpoints: ["witness1:7401", "witness2:7401", "witness3:7401"] # (site)
link:
  advertise: "sql1:7412" # (site)

instances:
  - name: pool1
    # sqlserver-mirroring  database mirroring, SAFETY FULL, without SQL Server's own witness: this witness decides
    #                      (Windows only: Microsoft does not support mirroring on Linux)
    # sqlserver-ag         an availability group with CLUSTER_TYPE = EXTERNAL: this witness decides
    # sqlserver-rescue     SQL Server's own witness decides, and the agent replaces it if it fails (Windows only)
    engine: sqlserver-mirroring
    # The fence on Windows: clients reach SQL Server only through the agent's TCP proxy, which closes when the agent
    # dies. Linux hosts use the kernel fence and need no gate. (site)
    gate:
      listen: "sql1:1433"
      exclusive: true
    sqlserver:
      # Where the instance listens; a named instance needs a fixed port. Without a gate this is the host's own address:
      # "sql1:1433". (site)
      listen: "127.0.0.1:1433"
      # Where others reach it: with a gate, the gate; empty: as listen. (site)
      advertise: "sql1:1433"
      # Where this agent connects; empty: listen.
      connect: ""
      # The login that deploy/sqlserver/create-login.sql creates, and its password, from a file (readable by the agent
      # only) or an environment variable. On Windows, an empty user means the agent's own account. (site)
      user: witness-agent
      password_file: /etc/witnessd/sqlserver.password
      password_env: ""
      # strict (TDS 8, SQL Server 2022), true, false (only the login is encrypted) or disable. false and disable apply only
      # to this host's instance on the loopback; every other connection is fully encrypted.
      encrypt: "true"
      # How this host's instance is verified. With the next three keys empty, a connection that stays on this host accepts
      # any certificate, such as a stock server's self-signed one (not with strict); any other must verify.
      # PEM file of the CA that signed the certificate, or of the certificate itself; empty: the system's CAs.
      certificate: ""
      # The name that the certificate must have; empty: the host that is dialed.
      server_name: ""
      # In place of those two: the SHA-256 fingerprints of the only certificates to accept.
      fingerprints: []
      # Encrypt without verifying, also to another host. Anyone who intercepts the connection gets the password.
      trust_server_certificate: false
      # For Kerberos, where user is empty; empty: MSSQLSvc/host:port, with server_name as the host if that is set.
      server_spn: ""
      # The same keys for the partner's instance. With none set, the agent accepts the certificate that the partner's agent
      # reports over the agents' mutual TLS, and one that verifies by certificate above. Stock servers need nothing here.
      partner:
        certificate: ""
        server_name: ""
        fingerprints: []
        trust_server_certificate: false
        server_spn: ""
      # The databases that fail over together, in this order. Listing them is recommended; empty: all mirrored
      # databases, sorted by name. (mirroring, rescue)
      databases: [xds, lis, rtcab, rtcxds, rtcshared, rgsconfig, rgsdyn, cpsdyn]
      # Named sets of databases for display, as in pair show --set User. A database may be in several sets.
      sets: {}
      # Databases to exclude when databases is empty.
      exclude: []
      # Databases in which the agent writes one row every five seconds to check their disks. create-login.sql creates
      # the table. Empty: none.
      probe: []
      # The failure-condition level for sp_server_diagnostics, as in availability groups: 1 the process exits, 2 also no
      # response, 3 also "system" errors, 4 also "resource", 5 also "query_processing". A diagnosed condition counts
      # only if the mirror has every commit and it lasts for several leases.
      health_level: 3
      # The availability group. (ag)
      group: ""
      # In place of group: several groups that fail over together, as Standard edition needs for several databases. (ag)
      groups: []
      # Where the agent logs in to the configuration-only replica, with the same login; empty: the host of its
      # ENDPOINT_URL, port 1433. (ag)
      configuration_replica: ""
      # How that instance is verified. No agent reports its certificate, so a stock server on another host needs an
      # installed certificate or trust_server_certificate. (ag)
      configuration_replica_tls:
        certificate: ""
        server_name: ""
        fingerprints: []
        trust_server_certificate: false
        server_spn: ""
      # The write lease that the group was created with; 0s: none. (ag)
      write_lease: 0s
      # strict: promote the mirror only after the primary has stepped down, or an operator accepts the loss.
      # bounded: also promote it if the primary is unreachable, which can lose a few seconds of commits. (mirroring)
      policy: strict
      # How the agent starts and stops SQL Server. Set exactly one of windows_service, unit (systemd:
      # mssql-server.service) and command. (site)
      service:
        unit: ""
        windows_service: MSSQLSERVER
        # A foreground program (absolute path and arguments), and the file that receives its output.
        command: []
        output: ""
      # SQL Server's own mirroring witness and its spares. (rescue)
      rescue:
        # Empty: the witness that the sessions have at the agent's first check.
        witness: ""
        # TCP://host:port of each, in the order in which they are tried.
        spares: []
        # How long the witness must be unreachable before a spare replaces it, and reachable before it is restored.
        patience: 10s
        return_after: 10m
      # Warning thresholds: the duration of a failover (RTO) and the mirror's lag (RPO).
      target:
        recovery: 5m
        point: 5m
