# Alert rules for Prometheus about certificates, refused callers, and the nodes' backups and disks. Those about pairs are
# in pairs.yaml.
groups:
  - name: witness-security
    rules:
      # What stands first in an `and` is the value that the summary shows.
      - alert: WitnessCertificateExpires
        # The programs say from when on: nodes thirty days ahead, for nobody renews their certificates by themselves;
        # hosts a week ahead, for those that enrolled have renewed theirs by then; of a short-lived certificate when a
        # quarter of its time is left, of one that lasts days a twelfth.
        expr: >-
          (witnessd_certificate_expires_seconds - time() and witnessd_certificate_renew_by_seconds < time())
          or (witness_agent_certificate_expires_seconds - time() and witness_agent_certificate_renew_by_seconds < time())
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          do: "Replace its files (docs/security.md); no restart is needed. Open connections outlive it, new ones do not come about. An agent's log says why it was not renewed."
      - alert: WitnessCertificateExpired
        expr: >-
          (witnessd_certificate_expires_seconds - time() < 0 and witnessd_certificate_expires_seconds > 0)
          or witness_agent_certificate_expires_seconds - time() < 0
        labels: {severity: critical}
        annotations:
          summary: "The certificate of {{ $labels.instance }} has expired: its next connection fails"
          do: "Replace its files now: a primary whose agent or nodes restart loses its lease."
      - alert: WitnessCAExpires
        # 90 days ahead; 0 means that no CA certificate is known.
        expr: >-
          (witnessd_ca_expires_seconds - time() and (witnessd_ca_renew_by_seconds > 0) < time())
          or (witness_agent_ca_expires_seconds - time() and (witness_agent_ca_renew_by_seconds > 0) < time())
        labels: {severity: warning}
        annotations:
          summary: "A CA certificate that {{ $labels.instance }} depends on expires in {{ $value | humanizeDuration }}"
          do: "witnessctl status (nodes) and pair show (hosts) name it and its file. Renew the CA certificate or change to a new CA (docs/security.md); a new certificate from the same CA does not help."
      - alert: WitnessCAExpired
        expr: (witnessd_ca_expires_seconds > 0) < time() or (witness_agent_ca_expires_seconds > 0) < time()
        labels: {severity: critical}
        annotations:
          summary: "A CA certificate that {{ $labels.instance }} depends on has expired: new connections fail"
          do: "Replace it now (docs/security.md): a primary whose agent or nodes restart loses its lease."
      - alert: WitnessCertificateTrouble
        expr: witnessd_certificate_trouble == 1 or witness_agent_certificate_trouble == 1
        for: 1m # while files are being replaced they may not fit
        labels: {severity: critical}
        annotations:
          summary: "Certificate files of {{ $labels.instance }} are not all in force: its next start may fail, or revoked certificates may be let in"
          do: "Mend them before anything restarts it. Its log says what is wrong, and so do witnessctl status of a node and pair show of a host; witness-agent doctor says whether it is mended."
      - alert: WitnessHostWantsAttention
        expr: witness_agent_warning == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does its part, and something there wants mending"
          do: "See warning in witnessctl pair show."
      - alert: WitnessInsecure
        expr: witnessd_insecure == 1 or witness_agent_insecure == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} runs with --insecure and obeys anybody who reaches it"
          do: "Unless this is a trial, move it to certificates: docs/operations.md, from --insecure to TLS."
      - alert: WitnessTurnsAway
        expr: >-
          increase(witnessd_turned_away_total[10m]) > 20
          or increase(witness_agent_turned_away_total[10m]) > 20
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} turns callers away ({{ $labels.reason }})"
          do: "The log names most of them. reason handshake: an expired or revoked certificate, or a scanner; stranger: a host that shares no pair with an agent asks it for a lease."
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
          summary: "{{ $labels.instance }} has no recent backup"
          do: "witnessctl status says why: a full disk, a directory that cannot be written, or no leader. See docs/recovery.md."
      - alert: WitnessNodeDiskLow
        expr: witnessd_disk_free_bytes < 256 * 1024 * 1024
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B free for its data directory"
          do: "Free some space, or lower backup.keep. Backups stop at 64 MiB, and the node stops when the disk is full."
      - alert: WitnessNodeNotVoting
        expr: witnessd_voting == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs but does not count towards the quorum"
          do: "It may be empty, belong to another witness, or be cut off from the others: see witnessctl status and docs/nodes.md."
