# Alert rules for Prometheus about pairs and nodes. Scrape all nodes of a witness as one job, each witness as its own.
# Only the leader shows pairs. The ranges bridge the moment in which another node takes the lead, so that it neither
# resolves an alert nor begins its wait again.
groups:
  - name: witness-pairs
    rules:
      - alert: WitnessPairDown
        # A pair that waits for its first start has nothing that could be down.
        expr: >-
          max by (job, pair) (max_over_time(witnessd_pair_host_serving[1m])) == 0
          unless on (job, pair) witnessd_pair_failover_blocked_info{reason="FORMING"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No host of pair {{ $labels.pair }} serves"
          do: "witnessctl pair show {{ $labels.pair }} says what each host waits for. If the primary is lost for good and the mirror may lack commits, only a person can decide: witnessctl pair failover --help."
      - alert: WitnessPairServesTwice
        expr: count by (job, pair) (max by (job, pair, host) (witnessd_pair_host_serving) == 1) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Both hosts of pair {{ $labels.pair }} say that they serve as primary"
          do: "Cut clients off the host that witnessctl pair show {{ $labels.pair }} does not name as primary, and keep its data: commits there may be nowhere else."
      - alert: WitnessPairNotReady
        expr: >-
          max by (job, pair) (max_over_time(witnessd_pair_failover_ready[5m])) == 0
          unless on (job, pair) witnessd_pair_failover_blocked_info{reason="MODE_NOT_AUTOMATIC"}
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: >-
            Pair {{ $labels.pair }} has not been ready to fail over for a quarter of an hour
            {{- with query (printf "witnessd_pair_failover_blocked_info{job=%q, pair=%q}" $labels.job $labels.pair) -}}
            : {{ . | first | label "reason" }}{{ end }}
          do: "witnessctl pair explain {{ $labels.pair }} names the reason. Most often the mirror is down or is being copied anew: pair show says how far it is."
      - alert: WitnessHostDuplicate
        expr: max by (job, pair, host, address, copy_address) (witnessd_pair_host_duplicate_info)
        labels: {severity: warning}
        annotations:
          summary: "Two machines run as host {{ $labels.host }} of pair {{ $labels.pair }}: the original at {{ $labels.address }}, and a copy at {{ $labels.copy_address }}"
          do: "The copy is fenced. Switch it off, or disable its agent: docs/fencing.md, copies of a host."
      - alert: WitnessPairAtRisk
        # A pair that is not ready has its own alert.
        expr: >-
          max by (job, pair, host, code) (max_over_time(witnessd_pair_host_warning_info{severity="critical"}[1m]))
          and on (job, pair) max_over_time(witnessd_pair_failover_ready[1m]) == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "A failover of pair {{ $labels.pair }} would lose rows or lock clients out: {{ $labels.code }} on {{ $labels.host }}"
          do: "witnessctl pair show {{ $labels.pair }} has the warning and its remedy."
      - alert: WitnessPairPaused
        expr: max by (job, pair) (max_over_time(witnessd_pair_failover_blocked_info{reason="MODE_NOT_AUTOMATIC"}[5m])) == 1
        for: 12h
        labels: {severity: warning}
        annotations:
          summary: "Pair {{ $labels.pair }} has been paused for half a day: nobody fails over"
          do: "witnessctl pair show {{ $labels.pair }} says who paused it and why. witnessctl pair resume {{ $labels.pair }} ends it."
      - alert: WitnessAgentSilent
        expr: max by (job, pair, host) (max_over_time(witnessd_pair_host_heard[1m])) == 0
        for: 4m
        labels: {severity: critical}
        annotations:
          summary: "The agent on {{ $labels.host }} (pair {{ $labels.pair }}) has been silent for five minutes"
          do: "See whether the host is up, then systemctl status witness-agent and its log there; witness-agent doctor checks the way to the nodes."
  - name: witness-targets
    rules:
      - alert: WitnessRPOAtRisk
        expr: >-
          max by (job, pair) (last_over_time(witnessd_pair_loss_estimate_seconds[1m]))
          > max by (job, pair) (last_over_time(witnessd_pair_rpo_seconds[1m]))
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The primary of pair {{ $labels.pair }} alone has the commits of {{ $value | humanizeDuration }}: more than may be lost"
          do: "Bring the mirror back, or see why it does not keep up: witnessctl pair show {{ $labels.pair }}. Until it has everything, do not restart or move the primary. witnessctl pair set --rpo changes the target."
      - alert: WitnessRTOAtRisk
        expr: >-
          max by (job, pair) (last_over_time(witnessd_pair_outage_estimate_seconds[1m]))
          > max by (job, pair) (last_over_time(witnessd_pair_rto_seconds[1m]))
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A failover of pair {{ $labels.pair }} would take {{ $value | humanizeDuration }}: longer than clients may be without a primary"
          do: "Most often the mirror has much to apply: look for long queries on it, a paused replay or a slow disk (witnessctl pair show {{ $labels.pair }}, time to serve). witnessctl pair set --rto changes the target."
      - alert: WitnessTargetMissed
        expr: >-
          (max by (job, pair) (last_over_time(witnessd_pair_promotion_outage_seconds[5m]))
          > max by (job, pair) (last_over_time(witnessd_pair_rto_seconds[5m]))
          or max by (job, pair) (last_over_time(witnessd_pair_promotion_loss_seconds[5m]))
          > max by (job, pair) (last_over_time(witnessd_pair_rpo_seconds[5m])))
          and max by (job, pair) (last_over_time(witnessd_pair_promotion_timestamp_seconds[5m])) > time() - 3600
        labels: {severity: warning}
        annotations:
          summary: "The last failover of pair {{ $labels.pair }} took longer, or lost more, than its targets allow: {{ $value | humanizeDuration }}"
          do: "witnessctl events --pair {{ $labels.pair }} has each step with its time. If commits were lost, the former primary's host has kept them: pair show names the directory."
      - alert: WitnessDrillFailed
        expr: max by (job, pair) (last_over_time(witnessd_pair_drill_done[5m])) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The last drill of pair {{ $labels.pair }} did not come to its end, or lost something: its failover is not proven"
          do: "witnessctl events --lasting --pair {{ $labels.pair }} says why, and pair show whether its primary is at home. Mend that, and drill it again: witnessctl pair drill {{ $labels.pair }}."
  - name: witness-places
    rules:
      - alert: WitnessPairInOnePlace
        expr: max by (job, pair, place) (last_over_time(witnessd_pair_shared_place_info[5m])) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Both hosts of pair {{ $labels.pair }} are in {{ $labels.place }}: what fails there takes both"
          do: "Move one of them, or give the pair another mirror: witnessctl pair replace-mirror --help. If it must be so, silence this alert."
      - alert: WitnessNodesInOnePlace
        expr: max by (job, place) (last_over_time(witnessd_shared_place_info[5m])) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Several nodes of the witness are in {{ $labels.place }}: if that fails, nothing may fail over"
          do: "witnessctl status names them, and witnessctl what-if --lose {{ $labels.place }} says what would become of each pair. Move a node. If it must be so, silence this alert."
  - name: witness-nodes
    rules:
      - alert: WitnessNoLeader
        expr: max by (job) (max_over_time(witnessd_leader[1m])) == 0 or absent_over_time(witnessd_leader[2m])
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The witness has no leader: no pair fails over, and an armed primary lives on its mirror's word"
          do: "Bring back a majority of the nodes: witnessctl status says which are reachable. Leave the databases alone: they serve on."
      - alert: WitnessNodeGone
        expr: max_over_time(witnessd_leader[1h]) * 0 unless witnessd_leader
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} does not answer Prometheus"
          do: "See systemctl status witnessd there. With three nodes, the next loss leaves the witness without a leader. After node remove this ends by itself within an hour."
      - alert: WitnessNodeBehind
        expr: max by (job) (witnessd_applied_index) - on (job) group_right () witnessd_applied_index > 100
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} is {{ $value }} entries of the log behind"
          do: "Its disk or its network is slow, or it was cut off. It counts as lost until it has caught up: see witnessctl status, and restart no other node."
      - alert: WitnessDiskSlow
        expr: histogram_quantile(0.5, sum by (job, instance, le) (rate(witnessd_commit_seconds_bucket[15m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Half of the changes that {{ $labels.instance }} proposes take more than {{ $value | humanizeDuration }}"
          do: "Look at the disks of the nodes (iostat -x 5): a failover waits for two such writes. Give the data directory a disk of its own; witnessctl node transfer moves the lead off a slow node."
      - alert: WitnessOverloaded
        expr: sum by (job) (increase(witnessd_changes_put_off_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "So many hosts were lost at once that failovers, or the commits of primaries without a mirror, had to wait for their turn"
          do: "That ends by itself, mostly within half a minute; until then witnessctl pair list shows these pairs as down or not ready. A primary without a mirror may stop for a moment meanwhile. Give the nodes more processors: docs/sizing.md."
