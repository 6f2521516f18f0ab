# Prometheus alert rules for certificates, rejected callers, lost commits, and node backups and disks.
# See pairs.yaml for the availability of pairs.
groups:
  - name: witness-security
    rules:
      # The left operand of `and` supplies the value shown in the summary.
      - alert: WitnessCertificateExpires
        # The renew_by metrics set the threshold. Nodes: 30 days before expiry, because they are not renewed
        # automatically. Hosts: 7 days, by which time enrolled hosts have renewed. Short-lived certificates: a quarter
        # of the lifetime, or a twelfth for those that last days.
        expr: >-
          (witnessd_certificate_expires_seconds - time() and witnessd_certificate_renew_by_seconds < time())
          or (witness_agent_certificate_expires_seconds - time() and witness_agent_certificate_renew_by_seconds < time())
        labels: {severity: warning}
        annotations:
          runbook: docs/guides/certificates.md
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          do: "Replace the certificate files (docs/guides/certificates.md); no restart is needed. After expiry, open connections keep working but new ones fail. On an agent, the log shows why renewal failed."
      - alert: WitnessCertificateExpired
        expr: >-
          (witnessd_certificate_expires_seconds - time() < 0 and witnessd_certificate_expires_seconds > 0)
          or witness_agent_certificate_expires_seconds - time() < 0
        labels: {severity: critical}
        annotations:
          runbook: docs/guides/certificates.md
          summary: "The certificate of {{ $labels.instance }} has expired: new connections fail"
          do: "Replace the certificate files now: a primary loses its write lease if its agent or the nodes restart."
      - alert: WitnessCAExpires
        # 90 days ahead; 0 means that no CA certificate is known.
        expr: >-
          (witnessd_ca_expires_seconds - time() and (witnessd_ca_renew_by_seconds > 0) < time())
          or (witness_agent_ca_expires_seconds - time() and (witness_agent_ca_renew_by_seconds > 0) < time())
        labels: {severity: warning}
        annotations:
          runbook: docs/guides/certificates.md
          summary: "A CA certificate that {{ $labels.instance }} depends on expires in {{ $value | humanizeDuration }}"
          do: "witnessctl status (nodes) and pair show (hosts) name it and its file. Renew the CA certificate or change to a new CA (docs/guides/certificates.md); a new certificate from the same CA does not help."
      - alert: WitnessCAExpired
        expr: (witnessd_ca_expires_seconds > 0) < time() or (witness_agent_ca_expires_seconds > 0) < time()
        labels: {severity: critical}
        annotations:
          runbook: docs/guides/certificates.md
          summary: "A CA certificate that {{ $labels.instance }} depends on has expired: new connections fail"
          do: "Replace it now (docs/guides/certificates.md): a primary whose agent or nodes restart loses its lease."
      - alert: WitnessCertificateTrouble
        expr: witnessd_certificate_trouble == 1 or witness_agent_certificate_trouble == 1
        for: 1m # the files may briefly mismatch while they are being replaced
        labels: {severity: critical}
        annotations:
          runbook: docs/guides/certificates.md
          summary: "Some certificate files of {{ $labels.instance }} are not in effect: its next start may fail, or revoked certificates may be accepted"
          do: "Fix the files before the next restart. The error is in the log, and in witnessctl status (nodes) or pair show (hosts). Verify the fix with witness-agent doctor."
      - alert: WitnessHostWantsAttention
        expr: witness_agent_warning == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/reference/warnings.md
          summary: "The agent on {{ $labels.instance }} is working but reports a warning"
          do: "See the warning in witnessctl pair show."
      - alert: WitnessInsecure
        expr: witnessd_insecure == 1 or witness_agent_insecure == 1
        labels: {severity: critical}
        annotations:
          runbook: docs/guides/certificates.md
          summary: "{{ $labels.instance }} runs with --insecure and accepts unauthenticated requests"
          do: "Unless this is a test system, enable TLS: docs/guides/certificates.md, from --insecure to TLS."
      - alert: WitnessTurnsAway
        expr: >-
          increase(witnessd_turned_away_total[10m]) > 20
          or increase(witness_agent_turned_away_total[10m]) > 20
        labels: {severity: warning}
        annotations:
          runbook: docs/guides/certificates.md
          summary: "{{ $labels.instance }} is rejecting callers ({{ $labels.reason }})"
          do: "The log identifies most of them. Reason handshake: an expired or revoked certificate, or a port scanner. Reason stranger: a host requested a lease from an agent that is not its partner."
  - name: witness-data
    rules:
      - alert: WitnessCommitsMayBeLost
        # An agent reports this without a witness. The 5 minutes span a restart of its database, or a leader change.
        expr: >-
          max by (job, pair, host) (max_over_time(
          witnessd_pair_host_warning_info{code=~"saved_data|diverged_data_kept", severity="critical"}[5m]))
          or max by (job, instance, instance_name) (max_over_time(
          witness_agent_warning_info{code=~"saved_data|diverged_data_kept", severity="critical"}[5m]))
        labels: {severity: critical}
        annotations:
          runbook: docs/on-call/saved-commits.md
          summary: "{{ or $labels.host $labels.instance }} has saved commits that the primary lacks, and that clients may have seen succeed"
          do: "witnessctl pair show names the directory. Review its commits and apply what is needed to the primary, then move or delete the directory."
  - name: witness-nodes
    rules:
      - alert: WitnessNodeBackupOverdue
        # A node that has no backup at all reports 0.
        expr: >-
          time() - witnessd_backup_last_seconds > 2 * witnessd_backup_interval_seconds + 120
          and witnessd_backup_interval_seconds > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/guides/recovery.md
          summary: "{{ $labels.instance }} has no recent backup"
          do: "witnessctl status shows the cause: a full disk, an unwritable directory, or no leader. See docs/guides/recovery.md."
      - alert: WitnessNodeDiskLow
        expr: witnessd_disk_free_bytes < 256 * 1024 * 1024
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/reference/sizing.md
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B free for its data directory"
          do: "Free some space, or lower backup.keep. Backups stop at 64 MiB, and the node stops when the disk is full."
      - alert: WitnessNodeNotVoting
        expr: witnessd_voting == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/guides/nodes.md
          summary: "{{ $labels.instance }} runs but does not count towards the quorum"
          do: "It may be empty, belong to another witness, or be cut off from the others: see witnessctl status and docs/guides/nodes.md."
      - alert: WitnessNodeCritical
        expr: witnessd_node_problem_info{severity="critical"} == 1
        labels: {severity: critical}
        annotations:
          runbook: docs/operations.md
          summary: "{{ $labels.instance }} has a problem that already affects failovers or acknowledged changes: {{ $labels.code }}"
          do: "witnessctl status names the cause and the remedy."
      - alert: WitnessNodeProblem
        expr: witnessd_node_problem_info{severity="warning"} == 1
        for: 2m # outlasts the restart of another node, and the replacement of certificate files
        labels: {severity: warning}
        annotations:
          runbook: docs/operations.md
          summary: "{{ $labels.instance }} has a problem that may stop a later failover: {{ $labels.code }}"
          do: "witnessctl status names the cause and the remedy. Stop no other node until it is fixed."
