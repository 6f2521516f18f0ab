# promtool test rules alerts_test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: commits that may be lost alert until their directory is gone, and a directory that is merely kept does not
    interval: 1m
    input_series:
      - {series: 'witnessd_pair_host_warning_info{job="w", instance="n1", pair="sales", host="db1", code="saved_data", severity="critical"}', values: "1x4 stale"}
      - {series: 'witnessd_pair_host_warning_info{job="w", instance="n2", pair="sales", host="db1", code="saved_data", severity="critical"}', values: "_x7 1x3 stale"}
      - {series: 'witnessd_pair_host_warning_info{job="w", instance="n1", pair="lagged", host="db2", code="saved_data", severity="notice"}', values: "1x20"}
      - {series: 'witnessd_pair_host_warning_info{job="w", instance="n1", pair="locked", host="db3", code="clients_locked_out", severity="critical"}', values: "1x20"}
      - {series: 'witness_agent_warning_info{job="a", instance="db4", instance_name="main", code="diverged_data_kept", severity="critical"}', values: "1x10 stale"}
      - {series: 'witness_agent_warning_info{job="a", instance="db5", instance_name="main", code="diverged_data_kept", severity="notice"}', values: "1x20"}
    alert_rule_test:
      - alertname: WitnessCommitsMayBeLost
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, job: w, pair: sales, host: db1}
            exp_annotations:
              runbook: docs/on-call/saved-commits.md
              summary: "db1 has saved commits that the primary lacks, and that clients may have seen succeed"
              do: &do "witnessctl pair show names the directory. Review its commits and apply what is needed to the primary, then move or delete the directory."
          - exp_labels: {severity: critical, job: a, instance: db4, instance_name: main}
            exp_annotations:
              runbook: docs/on-call/saved-commits.md
              summary: "db4 has saved commits that the primary lacks, and that clients may have seen succeed"
              do: *do
      - {alertname: WitnessCommitsMayBeLost, eval_time: 17m, exp_alerts: []}
  - name: a critical problem of a node alerts at once, and another one only if it lasts
    interval: 1m
    input_series:
      - {series: 'witnessd_node_problem_info{job="w", instance="n1", code="log_lost", severity="critical"}', values: "1x4 stale"}
      - {series: 'witnessd_node_problem_info{job="w", instance="n2", code="clock", severity="warning"}', values: "1x4 stale"}
      - {series: 'witnessd_node_problem_info{job="w", instance="n3", code="link", severity="warning"}', values: "_x2 1 stale"}
    alert_rule_test:
      - alertname: WitnessNodeCritical
        eval_time: 0m
        exp_alerts:
          - exp_labels: {severity: critical, job: w, instance: n1, code: log_lost}
            exp_annotations:
              runbook: docs/operations.md
              summary: "n1 has a problem that already affects failovers or acknowledged changes: log_lost"
              do: "witnessctl status names the cause and the remedy."
      - {alertname: WitnessNodeProblem, eval_time: 1m, exp_alerts: []}
      - alertname: WitnessNodeProblem
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: w, instance: n2, code: clock}
            exp_annotations:
              runbook: docs/operations.md
              summary: "n2 has a problem that may stop a later failover: clock"
              do: "witnessctl status names the cause and the remedy. Stop no other node until it is fixed."
      - {alertname: WitnessNodeCritical, eval_time: 6m, exp_alerts: []}
      - {alertname: WitnessNodeProblem, eval_time: 6m, exp_alerts: []}
