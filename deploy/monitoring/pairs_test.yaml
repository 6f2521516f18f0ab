# promtool test rules pairs_test.yaml
rule_files: [pairs.yaml, alerts.yaml]
evaluation_interval: 15s
tests:
  - name: a healthy pair fires no alert, even during a leader change
    interval: 15s
    input_series:
      - {series: 'witnessd_leader{job="w", instance="n1"}', values: "1x40 0x80"}
      - {series: 'witnessd_leader{job="w", instance="n2"}', values: "0x40 1x80"}
      - {series: 'witnessd_applied_index{job="w", instance="n1"}', values: "500x120"}
      - {series: 'witnessd_applied_index{job="w", instance="n2"}', values: "490x120"}
      - {series: 'witnessd_pair_failover_ready{job="w", instance="n1", pair="sales"}', values: "1x40 stale"}
      - {series: 'witnessd_pair_failover_ready{job="w", instance="n2", pair="sales"}', values: "_x41 1x80"}
      - {series: 'witnessd_pair_host_serving{job="w", instance="n1", pair="sales", host="a"}', values: "1x40 stale"}
      - {series: 'witnessd_pair_host_serving{job="w", instance="n2", pair="sales", host="a"}', values: "_x41 1x80"}
      - {series: 'witnessd_pair_host_serving{job="w", instance="n1", pair="sales", host="b"}', values: "0x40 stale"}
      - {series: 'witnessd_pair_host_serving{job="w", instance="n2", pair="sales", host="b"}', values: "_x41 0x80"}
      - {series: 'witnessd_pair_host_heard{job="w", instance="n1", pair="sales", host="b"}', values: "1x40 stale"}
      - {series: 'witnessd_pair_host_heard{job="w", instance="n2", pair="sales", host="b"}', values: "_x41 1x80"}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 11m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 30m, exp_samples: []}

  - name: the mirror is lost, and the leader changes meanwhile
    interval: 15s
    input_series:
      - {series: 'witnessd_pair_failover_ready{job="w", instance="n1", pair="sales"}', values: "0x30 stale"}
      - {series: 'witnessd_pair_failover_ready{job="w", instance="n2", pair="sales"}', values: "_x33 0x80"}
      - series: 'witnessd_pair_failover_blocked_info{job="w", instance="n2", pair="sales", reason="MIRROR_SILENT"}'
        values: "_x33 1x80"
      - {series: 'witnessd_pair_host_heard{job="w", instance="n1", pair="sales", host="b"}', values: "0x30 stale"}
      - {series: 'witnessd_pair_host_heard{job="w", instance="n2", pair="sales", host="b"}', values: "_x33 0x80"}
      - {series: 'witnessd_pair_host_serving{job="w", instance="n1", pair="sales", host="a"}', values: "1x30 stale"}
      - {series: 'witnessd_pair_host_serving{job="w", instance="n2", pair="sales", host="a"}', values: "_x33 1x80"}
    promql_expr_test:
      - expr: 'sum by (alertname, pair, host) (ALERTS{alertstate="firing", alertname!="WitnessNoLeader"})'
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="WitnessPairNotReady", pair="sales"}', value: 1}
          - {labels: '{alertname="WitnessAgentSilent", pair="sales", host="b"}', value: 1}
    alert_rule_test:
      - alertname: WitnessPairNotReady
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: critical, job: w, pair: sales}
            exp_annotations:
              runbook: docs/operations.md
              summary: "Pair sales has not been ready to fail over for 15 minutes: MIRROR_SILENT"
              do: "witnessctl pair explain sales shows the reason. Usually the mirror is down or being re-cloned; pair show reports its progress."

  - name: a failed drill alerts until one succeeds, and a running drill does not
    interval: 1m
    input_series:
      - {series: 'witnessd_leader{job="w", instance="n1"}', values: "1x60"}
      - {series: 'witnessd_pair_drill_done{job="w", instance="n1", pair="sales"}', values: "1x5 _x3 0x20 _x3 1x30"}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - expr: 'sum by (alertname, pair) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples: [{labels: '{alertname="WitnessDrillFailed", pair="sales"}', value: 1}]
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 45m, exp_samples: []}

  - name: each risk has one alert, and a chosen fence level has none
    interval: 15s
    input_series:
      - {series: 'witnessd_leader{job="w", instance="n1"}', values: "1x60"}
      - {series: 'witnessd_pair_failover_ready{job="w", instance="n1", pair="sales"}', values: "1x60"}
      - {series: 'witnessd_pair_host_heard{job="w", instance="n1", pair="sales", host="b"}', values: "1x60"}
      - {series: 'witnessd_pair_host_warning_info{job="w", pair="sales", host="b", code="fence_missing", severity="warning"}', values: "1x60"}
      - {series: 'witnessd_pair_host_warning_info{job="w", pair="sales", host="b", code="agent_unreachable", severity="critical"}', values: "1x60"}
      - {series: 'witnessd_pair_host_warning_info{job="w", pair="sales", host="a", code="primary_hook_failed", severity="critical"}', values: "1x60"}
      - {series: 'witnessd_pair_host_warning_info{job="w", pair="sales", host="a", code="virtual_ip_failed", severity="critical"}', values: "1x60"}
      - {series: 'witnessd_pair_host_warning_info{job="w", pair="sales", host="a", code="pooler_not_resumed", severity="warning"}', values: "1x60"}
      - {series: 'witnessd_pair_replica_warning_info{job="w", pair="sales", host="c", code="fence_missing", severity="warning"}', values: "1x60"}
      - {series: 'witnessd_pair_host_warning_info{job="w", pair="sales", host="a", code="name_unresolved", severity="warning"}', values: "1x60"}
      - {series: 'witnessd_pair_replica_warning_info{job="w", pair="sales", host="c", code="log_blocked", severity="warning"}', values: "1x60"}
    promql_expr_test:
      - expr: 'sum by (alertname, host, code) (ALERTS{alertstate="firing"})'
        eval_time: 14m
        exp_samples:
          - {labels: '{alertname="WitnessHostNotFenced", host="b"}', value: 1}
          - {labels: '{alertname="WitnessAgentsDisconnected", host="b"}', value: 1}
          - {labels: '{alertname="WitnessClientsNotRouted", host="a", code="primary_hook_failed"}', value: 1}
          - {labels: '{alertname="WitnessClientsNotRouted", host="a", code="virtual_ip_failed"}', value: 1}
          - {labels: '{alertname="WitnessPairIncomplete", host="a", code="pooler_not_resumed"}', value: 1}
          - {labels: '{alertname="WitnessPairIncomplete", host="c", code="fence_missing"}', value: 1}
          - {labels: '{alertname="WitnessHostProblem", host="a", code="name_unresolved"}', value: 1}
          - {labels: '{alertname="WitnessHostProblem", host="c", code="log_blocked"}', value: 1}

  - name: a sick host has one alert, which a short episode does not fire
    interval: 15s
    input_series:
      - {series: 'witnessd_leader{job="w", instance="n1"}', values: "1x60"}
      - {series: 'witnessd_pair_failover_ready{job="w", instance="n1", pair="sales"}', values: "1x60"}
      - {series: 'witnessd_pair_host_warning_info{job="w", pair="sales", host="a", code="disk_slow", severity="critical"}', values: "1x60"}
      - {series: 'witnessd_pair_host_warning_info{job="w", pair="sales", host="b", code="cpu_steal", severity="critical"}', values: "1 1 stale"}
      - {series: 'witnessd_pair_replica_warning_info{job="w", pair="sales", host="c", code="link_lossy", severity="warning"}', values: "1x60"}
    promql_expr_test:
      - expr: 'sum by (alertname, host, code) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples: [{labels: '{alertname="WitnessHostSick", host="a", code="disk_slow"}', value: 1}]
      - expr: 'sum by (alertname, host, code) (ALERTS{alertstate="firing"})'
        eval_time: 14m
        exp_samples:
          - {labels: '{alertname="WitnessHostSick", host="a", code="disk_slow"}', value: 1}
          - {labels: '{alertname="WitnessReplicaSick", host="c", code="link_lossy"}', value: 1}

  - name: a hook that succeeds at a retry fires nothing, and a stopped agent is no broken link
    interval: 15s
    input_series:
      - {series: 'witnessd_leader{job="w", instance="n1"}', values: "1x40"}
      - {series: 'witnessd_pair_host_warning_info{job="w", pair="sales", host="a", code="primary_hook_failed", severity="critical"}', values: "1 stale"}
      - {series: 'witnessd_pair_host_warning_info{job="w", pair="sales", host="a", code="agent_unreachable", severity="critical"}', values: "1x40"}
      - {series: 'witnessd_pair_host_heard{job="w", instance="n1", pair="sales", host="b"}', values: "0x40"}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m, exp_samples: []}
      - expr: 'sum by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 9m
        exp_samples: [{labels: '{alertname="WitnessAgentSilent"}', value: 1}]

  - name: a paused pair alerts only after 12 hours
    interval: 1m
    input_series:
      - {series: 'witnessd_leader{job="w", instance="n1"}', values: "1x800"}
      - {series: 'witnessd_pair_failover_ready{job="w", instance="n1", pair="sales"}', values: "0x800"}
      - series: 'witnessd_pair_failover_blocked_info{job="w", instance="n1", pair="sales", reason="MODE_NOT_AUTOMATIC"}'
        values: "1x800"
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2h, exp_samples: []}
      - expr: 'sum by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 13h
        exp_samples: [{labels: '{alertname="WitnessPairPaused"}', value: 1}]

  - name: one pair is down, one has two primaries, and one is still forming
    interval: 15s
    input_series:
      - {series: 'witnessd_leader{job="w", instance="n1"}', values: "1x40"}
      - {series: 'witnessd_pair_host_serving{job="w", instance="n1", pair="down", host="a"}', values: "0x40"}
      - {series: 'witnessd_pair_host_serving{job="w", instance="n1", pair="twice", host="c"}', values: "1x40"}
      - {series: 'witnessd_pair_host_serving{job="w", instance="n1", pair="twice", host="d"}', values: "1x40"}
      - {series: 'witnessd_pair_host_serving{job="w", instance="n1", pair="new", host="e"}', values: "0x40"}
      - {series: 'witnessd_pair_failover_blocked_info{job="w", instance="n1", pair="new", reason="FORMING"}', values: "1x40"}
    promql_expr_test:
      - expr: 'sum by (alertname, pair) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="WitnessPairDown", pair="down"}', value: 1}
          - {labels: '{alertname="WitnessPairServesTwice", pair="twice"}', value: 1}

  - name: no leader
    interval: 15s
    input_series:
      - {series: 'witnessd_leader{job="w", instance="n1"}', values: "1x8 0x40"}
      - {series: 'witnessd_leader{job="w", instance="n2"}', values: "0x48"}
    alert_rule_test:
      - alertname: WitnessNoLeader
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: w}
            exp_annotations:
              runbook: docs/on-call/lost-quorum.md
              summary: "The witness has no leader: failover is unavailable, and armed primaries accept writes only while they can reach their mirror"
              do: "Bring back a majority of the nodes: witnessctl status shows which are reachable. Restart no database. witness-agent status on a host shows whether its database accepts writes."

  - name: one node is gone, one is behind, and the leader's disk is slow
    interval: 15s
    input_series:
      - {series: 'witnessd_leader{job="w", instance="n1"}', values: "1x120"}
      - {series: 'witnessd_leader{job="w", instance="n2"}', values: "0x20 stale"}
      - {series: 'witnessd_leader{job="w", instance="n3"}', values: "0x120"}
      - {series: 'witnessd_applied_index{job="w", instance="n1"}', values: "5000x120"}
      - {series: 'witnessd_applied_index{job="w", instance="n3"}', values: "4000x120"}
      - {series: 'witnessd_commit_seconds_bucket{job="w", instance="n1", le="0.25"}', values: "0x120"}
      - {series: 'witnessd_commit_seconds_bucket{job="w", instance="n1", le="0.5"}', values: "0+1x120"}
      - {series: 'witnessd_commit_seconds_bucket{job="w", instance="n1", le="+Inf"}', values: "0+1x120"}
    promql_expr_test:
      - expr: 'sum by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="WitnessNodeGone", instance="n2"}', value: 1}
          - {labels: '{alertname="WitnessNodeBehind", instance="n3"}', value: 1}
          - {labels: '{alertname="WitnessDiskSlow", instance="n1"}', value: 1}

  - name: a site outage takes down thousands of mirrors
    interval: 1m
    input_series:
      - {series: 'witnessd_leader{job="w", instance="n1"}', values: "1x40"}
      - {series: 'witnessd_changes_put_off_total{job="w", instance="n1", kind="exposure"}', values: "0x9 7000x30"}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - expr: 'sum by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="WitnessOverloaded"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 25m, exp_samples: []}

  - name: one mirror is down, another lags in replay, and a failover missed its targets
    interval: 15s
    input_series:
      - {series: 'witnessd_leader{job="w", instance="n1"}', values: "1x400"}
      - {series: 'witnessd_pair_rto_seconds{job="w", instance="n1", pair="away"}', values: "300x400"}
      - {series: 'witnessd_pair_rpo_seconds{job="w", instance="n1", pair="away"}', values: "300x400"}
      - {series: 'witnessd_pair_loss_estimate_seconds{job="w", instance="n1", pair="away"}', values: "0+15x400"}
      - {series: 'witnessd_pair_rto_seconds{job="w", instance="n1", pair="slow"}', values: "300x400"}
      - {series: 'witnessd_pair_rpo_seconds{job="w", instance="n1", pair="slow"}', values: "300x400"}
      - {series: 'witnessd_pair_outage_estimate_seconds{job="w", instance="n1", pair="slow"}', values: "400x400"}
      - {series: 'witnessd_pair_loss_estimate_seconds{job="w", instance="n1", pair="slow"}', values: "0x400"}
      - {series: 'witnessd_pair_rto_seconds{job="w", instance="n1", pair="late"}', values: "300x400"}
      - {series: 'witnessd_pair_rpo_seconds{job="w", instance="n1", pair="late"}', values: "300x400"}
      - {series: 'witnessd_pair_promotion_outage_seconds{job="w", instance="n1", pair="late"}', values: "360x400"}
      - {series: 'witnessd_pair_promotion_loss_seconds{job="w", instance="n1", pair="late"}', values: "0x400"}
      - {series: 'witnessd_pair_promotion_timestamp_seconds{job="w", instance="n1", pair="late"}', values: "60x400"}
    promql_expr_test:
      - expr: 'sum by (alertname, pair) (ALERTS{alertstate="firing"})'
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="WitnessRTOAtRisk", pair="slow"}', value: 1}
          - {labels: '{alertname="WitnessTargetMissed", pair="late"}', value: 1}
      - expr: 'sum by (alertname, pair) (ALERTS{alertstate="firing"})'
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="WitnessRTOAtRisk", pair="slow"}', value: 1}
          - {labels: '{alertname="WitnessRPOAtRisk", pair="away"}', value: 1}
    alert_rule_test:
      - alertname: WitnessTargetMissed
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, job: w, pair: late}
            exp_annotations:
              runbook: docs/guides/drills.md
              summary: "The last failover of pair late exceeded its RTO or RPO: 6m 0s"
              do: "witnessctl events --pair late lists each step with its time. Any lost commits are saved on the former primary's host; pair show names the directory."

  - name: both hosts of a pair are in one rack, and two nodes on one hypervisor
    interval: 1m
    input_series:
      - {series: 'witnessd_leader{job="w", instance="n1"}', values: "1x90"}
      - {series: 'witnessd_pair_shared_place_info{job="w", instance="n1", pair="sales", place="rack=4"}', values: "1x90"}
      - {series: 'witnessd_shared_place_info{job="w", instance="n1", place="hypervisor=esx3"}', values: "1x90"}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 50m, exp_samples: []}
      - expr: 'sum by (alertname, pair, place) (ALERTS{alertstate="firing"})'
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="WitnessPairInOnePlace", pair="sales", place="rack=4"}', value: 1}
          - {labels: '{alertname="WitnessNodesInOnePlace", place="hypervisor=esx3"}', value: 1}

  - name: a ready pair has a critical warning, another a lesser one
    interval: 1m
    input_series:
      - {series: 'witnessd_pair_failover_ready{job="w", instance="n1", pair="locked"}', values: "1x20"}
      - {series: 'witnessd_pair_failover_ready{job="w", instance="n1", pair="fine"}', values: "1x20"}
      - {series: 'witnessd_pair_host_warning_info{job="w", instance="n1", pair="locked", host="db2", code="clients_locked_out", severity="critical"}', values: "1x20"}
      - {series: 'witnessd_pair_host_warning_info{job="w", instance="n1", pair="fine", host="db3", code="saved_data", severity="critical"}', values: "1x20"}
      - {series: 'witnessd_pair_host_warning_info{job="w", instance="n1", pair="fine", host="db4", code="disk_filling", severity="warning"}', values: "1x20"}
    promql_expr_test:
      - expr: 'sum by (alertname, pair, code) (ALERTS{alertstate="firing", alertname="WitnessPairAtRisk"})'
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="WitnessPairAtRisk", pair="locked", code="clients_locked_out"}', value: 1}

  - name: a CA certificate alerts from its renewal date, and an unknown one never does
    interval: 1m
    input_series:
      - {series: 'witnessd_leader{instance="n1"}', values: "1x30"}
      - {series: 'witnessd_ca_expires_seconds{instance="n1"}', values: "1200x30"}
      - {series: 'witnessd_ca_renew_by_seconds{instance="n1"}', values: "600x30"}
      - {series: 'witness_agent_ca_expires_seconds{instance="a"}', values: "1200x30"}
      - {series: 'witness_agent_ca_renew_by_seconds{instance="a"}', values: "600x30"}
      - {series: 'witness_agent_ca_expires_seconds{instance="unknown"}', values: "0x30"}
      - {series: 'witness_agent_ca_renew_by_seconds{instance="unknown"}', values: "0x30"}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 5m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS)', eval_time: 15m, exp_samples: [{labels: '{alertname="WitnessCAExpires"}', value: 2}]}
      - {expr: 'count(ALERTS{alertname="WitnessCAExpired"})', eval_time: 25m, exp_samples: [{labels: '{}', value: 2}]}

  - name: backups stop on a node whose disk is nearly full
    interval: 1m
    input_series:
      - {series: 'witnessd_leader{instance="n1"}', values: "1x30"}
      - {series: 'witnessd_backup_last_seconds{instance="n1"}', values: "60x30"}
      - {series: 'witnessd_backup_interval_seconds{instance="n1"}', values: "60x30"}
      - {series: 'witnessd_disk_free_bytes{instance="n1"}', values: "50000000x30"}
      - {series: 'witnessd_backup_last_seconds{instance="healthy"}', values: "0+60x30"}
      - {series: 'witnessd_backup_interval_seconds{instance="healthy"}', values: "60x30"}
      - {series: 'witnessd_disk_free_bytes{instance="healthy"}', values: "5000000000x30"}
      - {series: 'witnessd_backup_last_seconds{instance="off"}', values: "0x30"}
      - {series: 'witnessd_backup_interval_seconds{instance="off"}', values: "0x30"}
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="WitnessNodeBackupOverdue", instance="n1"}', value: 1}
          - {labels: '{alertname="WitnessNodeDiskLow", instance="n1"}', value: 1}

  - name: a copy of a host runs beside it
    interval: 1m
    input_series:
      - {series: 'witnessd_pair_host_duplicate_info{job="w", instance="n1", pair="sales", host="db1", address="192.0.2.1", copy_address="192.0.2.9"}', values: "1x5"}
    alert_rule_test:
      - alertname: WitnessHostDuplicate
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: w, pair: sales, host: db1, address: 192.0.2.1, copy_address: 192.0.2.9}
            exp_annotations:
              runbook: docs/reference/fencing.md
              summary: "Two machines run as host db1 of pair sales: the original at 192.0.2.1, and a copy at 192.0.2.9"
              do: "The copy is fenced. Switch it off, or disable its agent: docs/reference/fencing.md, copies of a host."

  - name: one replica is down during a leader change, one lags, and one is delayed on purpose
    interval: 15s
    input_series:
      - {series: 'witnessd_pair_replica_replicating{job="w", instance="n1", pair="sales", host="down"}', values: "0x30 stale"}
      - {series: 'witnessd_pair_replica_replicating{job="w", instance="n2", pair="sales", host="down"}', values: "_x32 0x50"}
      - {series: 'witnessd_pair_replica_lag_seconds{job="w", instance="n1", pair="sales", host="down"}', values: "900x80"}
      - {series: 'witnessd_pair_replica_delay_seconds{job="w", instance="n1", pair="sales", host="down"}', values: "0x80"}
      - {series: 'witnessd_pair_replica_replicating{job="w", instance="n1", pair="sales", host="slow"}', values: "1x80"}
      - {series: 'witnessd_pair_replica_lag_seconds{job="w", instance="n1", pair="sales", host="slow"}', values: "400x80"}
      - {series: 'witnessd_pair_replica_delay_seconds{job="w", instance="n1", pair="sales", host="slow"}', values: "0x80"}
      - {series: 'witnessd_pair_replica_replicating{job="w", instance="n1", pair="sales", host="delayed"}', values: "1x80"}
      - {series: 'witnessd_pair_replica_lag_seconds{job="w", instance="n1", pair="sales", host="delayed"}', values: "3610x80"}
      - {series: 'witnessd_pair_replica_delay_seconds{job="w", instance="n1", pair="sales", host="delayed"}', values: "3600x80"}
    promql_expr_test:
      - expr: 'sum by (alertname, pair, host) (ALERTS{alertstate="firing", alertname!="WitnessNoLeader"})'
        eval_time: 4m
        exp_samples: []
      - expr: 'sum by (alertname, pair, host) (ALERTS{alertstate="firing", alertname!="WitnessNoLeader"})'
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="WitnessReplicaNotReplicating", pair="sales", host="down"}', value: 1}
          - {labels: '{alertname="WitnessReplicaLag", pair="sales", host="slow"}', value: 1}

  - name: a pair without a mirror, a spare and a site standby alerts, but a brief wait and a pause do not
    interval: 15s
    input_series:
      - {series: 'witnessd_pair_commits_wait{job="w", instance="n1", pair="sales"}', values: "1x130"}
      - {series: 'witnessd_pair_spare_ready{job="w", instance="n1", pair="sales"}', values: "0x130"}
      - {series: 'witnessd_pair_warning_info{job="w", instance="n1", pair="sales", code="single_site"}', values: "1x130"}
      - {series: 'witnessd_pair_site_failover_ready{job="w", instance="n1", pair="sales"}', values: "0x130"}
      - {series: 'witnessd_pair_commits_wait{job="w", instance="n1", pair="fine"}', values: "0x4 1x2 0x130"}
      - {series: 'witnessd_pair_spare_ready{job="w", instance="n1", pair="fine"}', values: "1x130"}
      - {series: 'witnessd_pair_site_failover_ready{job="w", instance="n1", pair="fine"}', values: "1x130"}
      - {series: 'witnessd_pair_site_failover_ready{job="w", instance="n1", pair="paused"}', values: "0x130"}
      - {series: 'witnessd_pair_failover_blocked_info{job="w", instance="n1", pair="paused", reason="MODE_NOT_AUTOMATIC"}', values: "1x130"}
    promql_expr_test:
      - expr: 'sum by (alertname, pair, host) (ALERTS{alertstate="firing", alertname!="WitnessNoLeader"})'
        eval_time: 105s
        exp_samples:
          - {labels: '{alertname="WitnessCommitsWait", pair="sales"}', value: 1}
      - expr: 'sum by (alertname, pair, host) (ALERTS{alertstate="firing", alertname!="WitnessNoLeader"})'
        eval_time: 31m
        exp_samples:
          - {labels: '{alertname="WitnessCommitsWait", pair="sales"}', value: 1}
          - {labels: '{alertname="WitnessNoUsableSpare", pair="sales"}', value: 1}
          - {labels: '{alertname="WitnessPairMisplaced", pair="sales"}', value: 1}
          - {labels: '{alertname="WitnessSiteFailoverNotReady", pair="sales"}', value: 1}

  - name: a ready cluster alerts only for a lasting warning, even during a leader change
    interval: 15s
    input_series:
      - {series: 'witnessd_cluster_epoch{job="w", instance="n1", cluster_name="pve"}', values: "1x30 stale"}
      - {series: 'witnessd_cluster_epoch{job="w", instance="n2", cluster_name="pve"}', values: "_x33 1x80"}
      - {series: 'witnessd_cluster_ready{job="w", instance="n1", cluster_name="pve"}', values: "1x30 stale"}
      - {series: 'witnessd_cluster_ready{job="w", instance="n2", cluster_name="pve"}', values: "_x33 1x80"}
      - {series: 'witnessd_cluster_host_quorate{job="w", instance="n1", cluster_name="pve", host="a"}', values: "1x30 stale"}
      - {series: 'witnessd_cluster_host_quorate{job="w", instance="n2", cluster_name="pve", host="a"}', values: "_x33 1x80"}
      - {series: 'witnessd_cluster_warning_info{job="w", instance="n1", cluster_name="pve", code="x", severity="warning"}', values: "1x30 stale"}
      - {series: 'witnessd_cluster_warning_info{job="w", instance="n2", cluster_name="pve", code="x", severity="warning"}', values: "_x33 1x80"}
      - {series: 'witnessd_cluster_warning_info{job="w", instance="n1", cluster_name="pve", code="y", severity="notice"}', values: "1x30 stale"}
      - {series: 'witnessd_cluster_warning_info{job="w", instance="n2", cluster_name="pve", code="y", severity="notice"}', values: "_x33 1x80"}
    promql_expr_test:
      - expr: 'sum by (alertname) (ALERTS{alertstate="firing", cluster_name="pve"})'
        eval_time: 9m
        exp_samples: []
      - expr: 'sum by (alertname) (ALERTS{alertstate="firing", cluster_name="pve"})'
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="WitnessClusterWarning"}', value: 1}

  - name: a cluster runs on one node, and the leader changes meanwhile
    interval: 15s
    input_series:
      - {series: 'witnessd_cluster_epoch{job="w", instance="n1", cluster_name="pve"}', values: "2x30 stale"}
      - {series: 'witnessd_cluster_epoch{job="w", instance="n2", cluster_name="pve"}', values: "_x33 2x80"}
      - {series: 'witnessd_cluster_ready{job="w", instance="n1", cluster_name="pve"}', values: "0x30 stale"}
      - {series: 'witnessd_cluster_ready{job="w", instance="n2", cluster_name="pve"}', values: "_x33 0x80"}
      - {series: 'witnessd_cluster_host_quorate{job="w", instance="n1", cluster_name="pve", host="a"}', values: "1x30 stale"}
      - {series: 'witnessd_cluster_host_quorate{job="w", instance="n2", cluster_name="pve", host="a"}', values: "_x33 1x80"}
      - {series: 'witnessd_cluster_host_reporting{job="w", instance="n1", cluster_name="pve", host="b"}', values: "0x30 stale"}
      - {series: 'witnessd_cluster_host_reporting{job="w", instance="n2", cluster_name="pve", host="b"}', values: "_x33 0x80"}
      - {series: 'witnessd_cluster_warning_info{job="w", instance="n1", cluster_name="pve", code="x", severity="critical"}', values: "1x30 stale"}
      - {series: 'witnessd_cluster_warning_info{job="w", instance="n2", cluster_name="pve", code="x", severity="critical"}', values: "_x33 1x80"}
    promql_expr_test:
      - expr: 'sum by (alertname) (ALERTS{alertstate="firing", cluster_name="pve"})'
        eval_time: 3m
        exp_samples: []
      - expr: 'sum by (alertname) (ALERTS{alertstate="firing", cluster_name="pve"})'
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="WitnessClusterNotReady"}', value: 1}
          - {labels: '{alertname="WitnessClusterAgentSilent"}', value: 1}

  - name: the only quorate node of a cluster is lost, and its partner starts without the vote
    interval: 15s
    input_series:
      - {series: 'witnessd_cluster_epoch{job="w", instance="n1", cluster_name="pve"}', values: "2x60"}
      - {series: 'witnessd_cluster_host_quorate{job="w", instance="n1", cluster_name="pve", host="a"}', values: "1x8 stale"}
      - {series: 'witnessd_cluster_host_quorate{job="w", instance="n1", cluster_name="pve", host="b"}', values: "_x30 0x30"}
    promql_expr_test:
      - expr: 'sum by (alertname) (ALERTS{alertstate="firing", cluster_name="pve"})'
        eval_time: 3m
        exp_samples: []
      - expr: 'sum by (alertname) (ALERTS{alertstate="firing", cluster_name="pve"})'
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="WitnessClusterNoQuorum"}', value: 1}
      - expr: 'sum by (alertname) (ALERTS{alertstate="firing", cluster_name="pve"})'
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="WitnessClusterNoQuorum"}', value: 1}

  - name: a cluster that never forms is only not ready
    interval: 15s
    input_series:
      - {series: 'witnessd_cluster_epoch{job="w", instance="n1", cluster_name="pve"}', values: "0x80"}
      - {series: 'witnessd_cluster_ready{job="w", instance="n1", cluster_name="pve"}', values: "0x80"}
      - {series: 'witnessd_cluster_host_reporting{job="w", instance="n1", cluster_name="pve", host="a"}', values: "0x80"}
    promql_expr_test:
      - expr: 'sum by (alertname) (ALERTS{alertstate="firing", cluster_name="pve"})'
        eval_time: 10m
        exp_samples: []
      - expr: 'sum by (alertname) (ALERTS{alertstate="firing", cluster_name="pve"})'
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="WitnessClusterNotReady"}', value: 1}
