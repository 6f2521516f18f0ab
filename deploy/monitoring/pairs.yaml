# Prometheus alert rules for pairs, corosync clusters and nodes. Use one scrape job per witness, covering all of its
# nodes. Only the leader exports pair and cluster metrics. The range selectors bridge leader changes, so that an election
# neither resolves an alert nor resets its `for` timer.
groups:
  - name: witness-pairs
    rules:
      - alert: WitnessPairDown
        # A pair that is still forming is not down.
        expr: >-
          max by (job, pair) (max_over_time(witnessd_pair_host_serving[1m])) == 0
          unless on (job, pair) witnessd_pair_failover_blocked_info{reason="FORMING"}
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/on-call/lost-primary.md
          summary: "Pair {{ $labels.pair }} is down: no host accepts writes"
          do: "witnessctl pair show {{ $labels.pair }} reports what each host is waiting for. If the primary is permanently lost and the mirror may lack commits, an operator must decide: witnessctl pair failover --help."
      - alert: WitnessPairServesTwice
        expr: count by (job, pair) (max by (job, pair, host) (witnessd_pair_host_serving) == 1) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/on-call/split-brain.md
          summary: "Split brain: two hosts of pair {{ $labels.pair }} report that they accept writes"
          do: "Disconnect clients from the host that witnessctl pair show {{ $labels.pair }} does not list as primary. Keep its data: it may hold the only copy of some commits."
      - alert: WitnessPairNotReady
        expr: >-
          max by (job, pair) (max_over_time(witnessd_pair_failover_ready[5m])) == 0
          unless on (job, pair) witnessd_pair_failover_blocked_info{reason="MODE_NOT_AUTOMATIC"}
        for: 10m
        labels: {severity: critical}
        annotations:
          runbook: docs/operations.md
          summary: >-
            Pair {{ $labels.pair }} has not been ready to fail over for 15 minutes
            {{- with query (printf "witnessd_pair_failover_blocked_info{job=%q, pair=%q}" $labels.job $labels.pair) -}}
            : {{ . | first | label "reason" }}{{ end }}
          do: "witnessctl pair explain {{ $labels.pair }} shows the reason. Usually the mirror is down or being re-cloned; pair show reports its progress."
      - alert: WitnessHostDuplicate
        expr: max by (job, pair, host, address, copy_address) (witnessd_pair_host_duplicate_info)
        labels: {severity: warning}
        annotations:
          runbook: docs/reference/fencing.md
          summary: "Two machines run as host {{ $labels.host }} of pair {{ $labels.pair }}: the original at {{ $labels.address }}, and a copy at {{ $labels.copy_address }}"
          do: "The copy is fenced. Switch it off, or disable its agent: docs/reference/fencing.md, copies of a host."
      - alert: WitnessPairAtRisk
        # A pair that is not ready has its own alert, and so have the codes that are left out.
        expr: >-
          max by (job, pair, host, code) (max_over_time(witnessd_pair_host_warning_info{severity="critical",
          code!~"agent_unreachable|primary_hook_failed|virtual_ip_failed|saved_data|diverged_data_kept",
          code!~"disk_slow|disk_hung|link_lossy|cpu_steal"}[1m]))
          and on (job, pair) max_over_time(witnessd_pair_failover_ready[1m]) == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          runbook: docs/reference/warnings.md
          summary: "A failover of pair {{ $labels.pair }} would lose rows or lock clients out: {{ $labels.code }} on {{ $labels.host }}"
          do: "witnessctl pair show {{ $labels.pair }} has the warning and its remedy."
      - alert: WitnessHostSick
        expr: >-
          max by (job, pair, host, code)
          (max_over_time(witnessd_pair_host_warning_info{code=~"disk_slow|disk_hung|link_lossy|cpu_steal"}[30s]))
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/guides/busy-and-sick-hosts.md
          summary: "Host {{ $labels.host }} of pair {{ $labels.pair }} is sick, so commits are slow or unprotected: {{ $labels.code }}"
          do: "witnessctl pair show {{ $labels.pair }} names the fault and the next command."
      - alert: WitnessReplicaSick
        expr: >-
          max by (job, pair, host, code)
          (max_over_time(witnessd_pair_replica_warning_info{code=~"disk_slow|disk_hung|link_lossy|cpu_steal"}[1m]))
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/guides/busy-and-sick-hosts.md
          summary: "Replica {{ $labels.host }} of pair {{ $labels.pair }} is sick, and may fall behind: {{ $labels.code }}"
          do: "witnessctl pair show {{ $labels.pair }} has the warning and its remedy."
      - alert: WitnessHostNotFenced
        expr: max by (job, pair, host) (max_over_time(witnessd_pair_host_warning_info{code="fence_missing"}[1m]))
        for: 5m
        labels: {severity: critical}
        annotations:
          runbook: docs/reference/fencing.md
          summary: "{{ $labels.host }} (pair {{ $labels.pair }}) has no working fence: automatic failover is off while it is the primary"
          do: "witnessctl pair show {{ $labels.pair }} says why neither the kernel fence nor the watchdog process works."
      - alert: WitnessAgentsDisconnected
        # An agent that does not report to the witness either has its own alert.
        expr: >-
          max by (job, pair, host) (max_over_time(witnessd_pair_host_warning_info{code="agent_unreachable", severity="critical"}[1m]))
          unless on (job, pair) min_over_time(witnessd_pair_host_heard[1m]) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          runbook: docs/reference/security.md
          summary: "The agent on {{ $labels.host }} cannot reach its partner in pair {{ $labels.pair }}: a healthy primary may stop while the witness is unreachable"
          do: "Open the agents' link port (7412 by default) in both directions. witnessctl pair show {{ $labels.pair }} names the address."
      - alert: WitnessClientsNotRouted
        expr: >-
          max by (job, pair, host, code)
          (max_over_time(witnessd_pair_host_warning_info{code=~"primary_hook_failed|virtual_ip_failed"}[30s]))
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/guides/clients.md
          summary: "Clients may not reach the primary of pair {{ $labels.pair }}: {{ $labels.code }} on {{ $labels.host }}"
          do: "witnessctl pair show {{ $labels.pair }} has the error. Fix its cause, and the agent retries."
      - alert: WitnessPairIncomplete
        # The risks that do not endanger the next failover.
        expr: >-
          max by (job, pair, host, code) (
          max_over_time(witnessd_pair_host_warning_info{code=~"agent_unreachable|pooler_not_resumed", severity="warning"}[1m])
          or max_over_time(witnessd_pair_replica_warning_info{code=~"fence_missing|agent_unreachable|virtual_ip_failed|pooler_not_resumed"}[1m]))
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/reference/warnings.md
          summary: "A replica or a PgBouncer of pair {{ $labels.pair }} is not working as configured: {{ $labels.code }} on {{ $labels.host }}"
          do: "witnessctl pair show {{ $labels.pair }} has the warning and its remedy."
      - alert: WitnessHostProblem
        expr: >-
          max by (job, pair, host, code) (
          max_over_time(witnessd_pair_host_warning_info{code=~"name_unresolved|log_blocked"}[1m])
          or max_over_time(witnessd_pair_replica_warning_info{code=~"name_unresolved|log_blocked"}[1m]))
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/reference/warnings.md
          summary: "The agent on {{ $labels.host }} (pair {{ $labels.pair }}) cannot resolve a name or write its log: {{ $labels.code }}"
          do: "witnessctl pair show {{ $labels.pair }} has the warning and its remedy."
      - alert: WitnessPairPaused
        expr: max by (job, pair) (max_over_time(witnessd_pair_failover_blocked_info{reason="MODE_NOT_AUTOMATIC"}[5m])) == 1
        for: 12h
        labels: {severity: warning}
        annotations:
          runbook: docs/guides/switchover.md
          summary: "Pair {{ $labels.pair }} has been paused for 12 hours: automatic failover is off"
          do: "witnessctl pair show {{ $labels.pair }} reports who paused it and why. To resume: witnessctl pair resume {{ $labels.pair }}."
      - alert: WitnessAgentSilent
        expr: max by (job, pair, host) (max_over_time(witnessd_pair_host_heard[1m])) == 0
        for: 4m
        labels: {severity: critical}
        annotations:
          runbook: docs/operations.md
          summary: "The agent on {{ $labels.host }} (pair {{ $labels.pair }}) has been unreachable for 5 minutes"
          do: "Check that the host is up, then check systemctl status witness-agent and the agent's log. witness-agent doctor tests connectivity to the nodes."
  - name: witness-replicas
    rules:
      - alert: WitnessCommitsWait
        expr: max by (job, pair) (last_over_time(witnessd_pair_commits_wait[30s])) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/guides/replicas.md
          summary: "Commits on strict pair {{ $labels.pair }} are waiting, because it has no synchronous standby"
          do: "Bring the mirror back, or make a replica the mirror: witnessctl pair replace-mirror {{ $labels.pair }} --host REPLICA. To commit with one copy instead, turn strict off: witnessctl pair set --help."
      - alert: WitnessReplicaNotReplicating
        expr: max by (job, pair, host) (max_over_time(witnessd_pair_replica_replicating[1m])) == 0
        for: 14m
        labels: {severity: warning}
        annotations:
          runbook: docs/guides/replicas.md
          summary: "Replica {{ $labels.host }} of pair {{ $labels.pair }} has been unreachable or not replicating for 15 minutes"
          do: "witnessctl pair show {{ $labels.pair }} reports the reason, or the progress of its clone. If the host is gone for good: witnessctl replica remove {{ $labels.pair }} --host {{ $labels.host }}."
      - alert: WitnessReplicaLag
        expr: >-
          max by (job, pair, host) (last_over_time(witnessd_pair_replica_lag_seconds[1m])
          - last_over_time(witnessd_pair_replica_delay_seconds[1m])) > 300
          and on (job, pair, host) max_over_time(witnessd_pair_replica_replicating[1m]) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/guides/replicas.md
          summary: "Replica {{ $labels.host }} of pair {{ $labels.pair }} lags by {{ $value | humanizeDuration }}, not counting a configured delay"
          do: "Check for long queries, paused replay, a slow disk or a slow network link: witnessctl pair show {{ $labels.pair }}."
      - alert: WitnessNoUsableSpare
        expr: max by (job, pair) (max_over_time(witnessd_pair_spare_ready[1m])) == 0
        for: 29m
        labels: {severity: warning}
        annotations:
          runbook: docs/guides/replicas.md
          summary: "For 30 minutes, no spare of pair {{ $labels.pair }} has been ready to replace its mirror"
          do: "witnessctl pair explain {{ $labels.pair }} shows the reason. Fix the spare, or add one: witnessctl replica add {{ $labels.pair }} --host HOST --spare."
      - alert: WitnessPairMisplaced
        expr: max by (job, pair, code) (max_over_time(witnessd_pair_warning_info[1m]))
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook: docs/guides/sites.md
          summary: "For 15 minutes, primary and mirror of pair {{ $labels.pair }} have not been where they should be: {{ $labels.code }}"
          do: "witnessctl pair show {{ $labels.pair }} has the warning and its remedy."
      - alert: WitnessSiteFailoverNotReady
        # A paused pair has its own alert.
        expr: >-
          max by (job, pair) (max_over_time(witnessd_pair_site_failover_ready[1m])) == 0
          unless on (job, pair) witnessd_pair_failover_blocked_info{reason="MODE_NOT_AUTOMATIC"}
        for: 14m
        labels: {severity: warning}
        annotations:
          runbook: docs/guides/sites.md
          summary: "For 15 minutes, pair {{ $labels.pair }} has not been ready to fail over to its other site"
          do: "witnessctl pair explain {{ $labels.pair }} shows the reason. Usually the spare in the other site is unreachable or lags."
  - name: witness-clusters
    rules:
      - alert: WitnessClusterNoQuorum
        # Epoch 0 is a cluster that has not formed yet.
        expr: >-
          max by (job, cluster_name) (max_over_time(witnessd_cluster_epoch[1m])) > 0
          unless on (job, cluster_name) max_over_time(witnessd_cluster_host_quorate[1m]) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/guides/corosync.md#when-a-node-has-no-vote
          summary: "No node of cluster {{ $labels.cluster_name }} reports quorum: its resources may be stopped"
          do: "witnessctl cluster explain {{ $labels.cluster_name }} shows what each node is waiting for. If the node that had the vote is off, an operator must decide: witnessctl cluster force --help."
      - alert: WitnessClusterNotReady
        expr: >-
          max by (job, cluster_name) (max_over_time(witnessd_cluster_ready[1m])) == 0
        for: 14m
        labels: {severity: critical}
        annotations:
          runbook: docs/guides/corosync.md#when-a-node-has-no-vote
          summary: "For 15 minutes, cluster {{ $labels.cluster_name }} has not been ready to lose a node"
          do: "witnessctl cluster show {{ $labels.cluster_name }} has the reason. Usually a node or its corosync-qdevice is down, the nodes are split, or the second node has not enrolled."
      - alert: WitnessClusterAgentSilent
        expr: >-
          max by (job, cluster_name, host) (max_over_time(witnessd_cluster_host_reporting[1m])) == 0
          and on (job, cluster_name) max_over_time(witnessd_cluster_epoch[1m]) > 0
        for: 4m
        labels: {severity: critical}
        annotations:
          runbook: docs/guides/corosync.md#when-a-node-has-no-vote
          summary: "The agent on {{ $labels.host }} (cluster {{ $labels.cluster_name }}) has been unreachable for 5 minutes"
          do: "Check that the host is up, then check systemctl status witness-agent and the agent's log. Without its agent, a node gets no vote."
      - alert: WitnessClusterWarning
        # A cluster that is not ready has its own alert.
        expr: >-
          max by (job, cluster_name, host, code) (max_over_time(witnessd_cluster_warning_info{severity!="notice"}[1m]))
          and on (job, cluster_name) max_over_time(witnessd_cluster_ready[1m]) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/guides/corosync.md#when-a-node-has-no-vote
          summary: "Cluster {{ $labels.cluster_name }} is ready, but has the warning {{ $labels.code }}"
          do: "witnessctl cluster show {{ $labels.cluster_name }} has the warning and its remedy."
  - name: witness-targets
    rules:
      - alert: WitnessRPOAtRisk
        expr: >-
          max by (job, pair) (last_over_time(witnessd_pair_loss_estimate_seconds[1m]))
          > max by (job, pair) (last_over_time(witnessd_pair_rpo_seconds[1m]))
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/guides/drills.md
          summary: "The mirror of pair {{ $labels.pair }} lacks {{ $value | humanizeDuration }} of commits, which exceeds the RPO"
          do: "Bring the mirror back, or find out why it lags: witnessctl pair show {{ $labels.pair }}. Do not restart or move the primary until the mirror has caught up. witnessctl pair set --rpo changes the target."
      - alert: WitnessRTOAtRisk
        expr: >-
          max by (job, pair) (last_over_time(witnessd_pair_outage_estimate_seconds[1m]))
          > max by (job, pair) (last_over_time(witnessd_pair_rto_seconds[1m]))
        for: 1m
        labels: {severity: warning}
        annotations:
          runbook: docs/guides/drills.md
          summary: "A failover of pair {{ $labels.pair }} would take {{ $value | humanizeDuration }}, which exceeds the RTO"
          do: "The usual cause is replay lag on the mirror: check for long queries, paused replay or a slow disk (witnessctl pair show {{ $labels.pair }}). witnessctl pair set --rto changes the target."
      - alert: WitnessTargetMissed
        expr: >-
          (max by (job, pair) (last_over_time(witnessd_pair_promotion_outage_seconds[5m]))
          > max by (job, pair) (last_over_time(witnessd_pair_rto_seconds[5m]))
          or max by (job, pair) (last_over_time(witnessd_pair_promotion_loss_seconds[5m]))
          > max by (job, pair) (last_over_time(witnessd_pair_rpo_seconds[5m])))
          and max by (job, pair) (last_over_time(witnessd_pair_promotion_timestamp_seconds[5m])) > time() - 3600
        labels: {severity: warning}
        annotations:
          runbook: docs/guides/drills.md
          summary: "The last failover of pair {{ $labels.pair }} exceeded its RTO or RPO: {{ $value | humanizeDuration }}"
          do: "witnessctl events --pair {{ $labels.pair }} lists each step with its time. Any lost commits are saved on the former primary's host; pair show names the directory."
      - alert: WitnessDrillFailed
        expr: max by (job, pair) (last_over_time(witnessd_pair_drill_done[5m])) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/guides/drills.md
          summary: "The last drill of pair {{ $labels.pair }} did not complete or lost data: failover is unverified"
          do: "witnessctl events --lasting --pair {{ $labels.pair }} shows the cause, and pair show whether the pair failed back. Fix the cause and repeat the drill: witnessctl pair drill {{ $labels.pair }}."
  - name: witness-places
    rules:
      - alert: WitnessPairInOnePlace
        expr: max by (job, pair, place) (last_over_time(witnessd_pair_shared_place_info[5m])) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          runbook: docs/guides/nodes.md
          summary: "Both hosts of pair {{ $labels.pair }} share the failure domain {{ $labels.place }}"
          do: "Move one host, or replace the mirror: witnessctl pair replace-mirror --help. If this is intended, silence the alert."
      - alert: WitnessNodesInOnePlace
        expr: max by (job, place) (last_over_time(witnessd_shared_place_info[5m])) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          runbook: docs/guides/nodes.md
          summary: "Several witness nodes share the failure domain {{ $labels.place }}: losing it may prevent all failovers"
          do: "witnessctl status lists the nodes, and witnessctl what-if --lose {{ $labels.place }} predicts the effect on each pair. Move a node. If this is intended, silence the alert."
  - name: witness-nodes
    rules:
      - alert: WitnessNoLeader
        expr: max by (job) (max_over_time(witnessd_leader[1m])) == 0 or absent_over_time(witnessd_leader[2m])
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/on-call/lost-quorum.md
          summary: "The witness has no leader: failover is unavailable, and armed primaries accept writes only while they can reach their mirror"
          do: "Bring back a majority of the nodes: witnessctl status shows which are reachable. Restart no database. witness-agent status on a host shows whether its database accepts writes."
      - alert: WitnessNodeGone
        expr: max_over_time(witnessd_leader[1h]) * 0 unless witnessd_leader
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/guides/nodes.md
          summary: "Prometheus cannot scrape node {{ $labels.instance }}"
          do: "Check systemctl status witnessd on the node. A three-node witness loses quorum if one more node fails. After node remove, this alert resolves within an hour."
      - alert: WitnessNodeBehind
        expr: max by (job) (witnessd_applied_index) - on (job) group_right () witnessd_applied_index > 100
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/guides/nodes.md
          summary: "Node {{ $labels.instance }} is {{ $value }} Raft log entries behind"
          do: "Its disk or network is slow, or it was partitioned. Treat it as down until it has caught up: check witnessctl status, and do not restart other nodes."
      - alert: WitnessDiskSlow
        expr: histogram_quantile(0.5, sum by (job, instance, le) (rate(witnessd_commit_seconds_bucket[15m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/reference/sizing.md
          summary: "The median Raft commit latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          do: "Check the nodes' disks (iostat -x 5): a failover waits for two Raft commits. Put the data directory on a dedicated disk. witnessctl node transfer moves leadership off a slow node."
      - alert: WitnessOverloaded
        expr: sum by (job) (increase(witnessd_changes_put_off_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          runbook: docs/reference/sizing.md
          summary: "So many hosts failed at once that failovers, or commits on primaries that lost their mirror, were queued"
          do: "The queue usually clears within 30 seconds. Until then, witnessctl pair list shows the affected pairs as down or not ready, and a primary without a mirror may stop briefly. Give the nodes more CPUs: docs/reference/sizing.md."
