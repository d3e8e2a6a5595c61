# Tests of alerts.yaml: promtool test rules alerts.test.yaml
# Each alert is checked before it may fire, and when it must.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: A failed node is reported after two minutes, and the cluster only once no node is ready
    interval: 1m
    input_series:
      - {series: 'up{job="chronon",instance="a"}', values: 1 0x30}
      - {series: 'up{job="chronon",instance="b"}', values: 1x31}
      - {series: 'chronon_ready{job="chronon",instance="a"}', values: 1 stale}
      - {series: 'chronon_ready{job="chronon",instance="b"}', values: 1x9 0x21}
    alert_rule_test:
      - {alertname: ChrononNodeDown, eval_time: 2m, exp_alerts: []}
      - alertname: ChrononNodeDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, job: chronon, instance: a}
            exp_annotations: {summary: "a does not answer scrapes."}
      - {alertname: ChrononNodeNotReady, eval_time: 11m, exp_alerts: []}
      - alertname: ChrononNodeNotReady
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: chronon, instance: b}
            exp_annotations: {summary: "b cannot serve; `chronon status` shows the reason."}
      - {alertname: ChrononUnavailable, eval_time: 10m, exp_alerts: []}
      - alertname: ChrononUnavailable
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: chronon}
            exp_annotations: {summary: "No node of chronon is ready."}
  - name: A cluster whose nodes are all down is unavailable
    interval: 1m
    input_series:
      - {series: 'up{job="chronon",instance="a"}', values: 0x5}
    alert_rule_test:
      - {alertname: ChrononUnavailable, eval_time: 0m, exp_alerts: []}
      - alertname: ChrononUnavailable
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: chronon}
            exp_annotations: {summary: "No node of chronon is ready."}
  - name: Faults of a node
    interval: 1m
    input_series:
      - {series: 'chronon_disk_full{job="chronon",instance="a"}', values: 0x4 1x5}
      - {series: 'chronon_disk_faults_found_total{job="chronon",instance="a"}', values: 3x4 4x5}
      - {series: 'chronon_clock_outvoted{job="chronon",instance="a"}', values: 0x10}
      - {series: 'chronon_clock_jump_seconds{job="chronon",instance="a"}', values: 0x4 3600x5}
      - {series: 'chronon_clocks_disagree{job="chronon",instance="a"}', values: 0x4 1x5}
      - {series: 'chronon_tls_expiry_timestamp_seconds{key="node_certificate",job="chronon",instance="a"}', values: 1209870x10}
      - {series: 'chronon_groups_diverged{job="chronon",instance="a"}', values: 0x4 1x5}
      - {series: 'chronon_group_halted{job="chronon",instance="a",group="4"}', values: 0x4 1x5}
    alert_rule_test:
      - {alertname: ChrononDiskFull, eval_time: 4m, exp_alerts: []}
      - alertname: ChrononDiskFull
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: chronon, instance: a}
            exp_annotations: {summary: "The disk of a is full."}
      - {alertname: ChrononDiskCorruption, eval_time: 4m, exp_alerts: []}
      - alertname: ChrononDiskCorruption
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: chronon, instance: a}
            exp_annotations: {summary: "a has found corrupt data on its disk."}
      - {alertname: ChrononClockJumped, eval_time: 5m, exp_alerts: []}
      - alertname: ChrononClockJumped
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, job: chronon, instance: a}
            exp_annotations: {summary: "A jump of the clock of a waits for an operator."}
      - {alertname: ChrononClockWrong, eval_time: 6m, exp_alerts: []}
      - alertname: ChrononClockWrong
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: chronon, instance: a}
            exp_annotations: {summary: "The clock of a does not agree with a majority."}
      - {alertname: ChrononCertificateExpiring, eval_time: 4m, exp_alerts: []}
      - alertname: ChrononCertificateExpiring
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: chronon, instance: a, key: node_certificate}
            exp_annotations: {summary: "The node_certificate of a expires within 14 days."}
      - {alertname: ChrononReplicasDiverged, eval_time: 4m, exp_alerts: []}
      - alertname: ChrononReplicasDiverged
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: chronon, instance: a}
            exp_annotations: {summary: "a and another voter computed different results from one log."}
      - {alertname: ChrononGroupHalted, eval_time: 4m, exp_alerts: []}
      - alertname: ChrononGroupHalted
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: chronon, instance: a, group: "4"}
            exp_annotations: {summary: "Consensus group 4 has halted on a."}
  - name: Each replica reports a consumer group, which gets one alert; a shrinking lag gets none
    interval: 1m
    input_series:
      - {series: 'chronon_consumer_group_lag{job="chronon",instance="a",topic="t",consumer_group="g"}', values: 2000+100x30}
      - {series: 'chronon_consumer_group_lag{job="chronon",instance="b",topic="t",consumer_group="g"}', values: 2000+100x30}
      - {series: 'chronon_consumer_group_lag{job="chronon",instance="a",topic="t",consumer_group="recovering"}', values: 9000-100x30}
      - {series: 'chronon_consumer_group_dead_letters{job="chronon",instance="a",topic="t",consumer_group="g"}', values: 0 1x30}
      - {series: 'chronon_consumer_group_dead_letters{job="chronon",instance="b",topic="t",consumer_group="g"}', values: 0 1x30}
    alert_rule_test:
      - {alertname: ChrononConsumerLagGrowing, eval_time: 14m, exp_alerts: []}
      - alertname: ChrononConsumerLagGrowing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: chronon, topic: t, consumer_group: g}
            exp_annotations: {summary: "Consumer group g of t is falling behind."}
      - {alertname: ChrononDeadLetters, eval_time: 5m, exp_alerts: []}
      - alertname: ChrononDeadLetters
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: chronon, topic: t, consumer_group: g}
            exp_annotations: {summary: "Consumer group g of t has dead letters."}
  - name: A small queue waits, and one task fails
    interval: 1m
    input_series:
      - {series: 'chronon_consumer_group_oldest_waiting_seconds{job="chronon",instance="a",topic="t",consumer_group="g"}', values: 0+60x30}
      - {series: 'chronon_task_failures_total{job="chronon",instance="a",topic="t",consumer_group="g",task="pay"}', values: 0+3x30}
      - {series: 'chronon_task_run_seconds_count{job="chronon",instance="a",topic="t",consumer_group="g",task="pay"}', values: 0+4x30}
      - {series: 'chronon_task_failures_total{job="chronon",instance="a",topic="t",consumer_group="g",task="mail"}', values: 0+1x30}
      - {series: 'chronon_task_run_seconds_count{job="chronon",instance="a",topic="t",consumer_group="g",task="mail"}', values: 0+4x30}
    alert_rule_test:
      - {alertname: ChrononEventsWaiting, eval_time: 19m, exp_alerts: []}
      - alertname: ChrononEventsWaiting
        eval_time: 22m
        exp_alerts:
          - exp_labels: {severity: warning, job: chronon, topic: t, consumer_group: g}
            exp_annotations: {summary: "An event of t has waited over 15 minutes for consumer group g."}
      - alertname: ChrononTaskFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: chronon, topic: t, consumer_group: g, task: pay}
            exp_annotations: {summary: "Most attempts at task pay of t fail."}
  - name: Under placement, a lag is summed over consensus groups and not over their replicas
    interval: 1m
    input_series:
      - {series: 'chronon_consumer_group_lag{job="chronon",instance="a",topic="t",consumer_group="g",group="4"}', values: 600+1x30}
      - {series: 'chronon_consumer_group_lag{job="chronon",instance="b",topic="t",consumer_group="g",group="5"}', values: 600+1x30}
      - {series: 'chronon_consumer_group_lag{job="chronon",instance="a",topic="t",consumer_group="small",group="4"}', values: 600+1x30}
      - {series: 'chronon_consumer_group_lag{job="chronon",instance="b",topic="t",consumer_group="small",group="4"}', values: 600+1x30}
      - {series: 'chronon_consumer_group_lag{job="chronon",instance="a",topic="t",consumer_group="recovering",group="4"}', values: 2000+1x30}
      - {series: 'chronon_consumer_group_lag{job="chronon",instance="b",topic="t",consumer_group="recovering",group="5"}', values: 9000-100x30}
    alert_rule_test:
      - alertname: ChrononConsumerLagGrowing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: chronon, topic: t, consumer_group: g}
            exp_annotations: {summary: "Consumer group g of t is falling behind."}
  - name: A group whose only replica is down has no leader, and an election is not reported
    interval: 1m
    input_series:
      - {series: 'chronon_group_has_leader{job="chronon",instance="a",group="4"}', values: 1 1 stale}
      - {series: 'chronon_group_has_leader{job="chronon",instance="b",group="4"}', values: 0x5}
      - {series: 'chronon_group_has_leader{job="chronon",instance="a",group="5"}', values: 0 0 stale}
      - {series: 'chronon_group_has_leader{job="chronon",instance="b",group="5"}', values: 1 1 0 1 1 1}
    alert_rule_test:
      - {alertname: ChrononGroupWithoutLeader, eval_time: 2m, exp_alerts: []}
      - alertname: ChrononGroupWithoutLeader
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: chronon, group: "4"}
            exp_annotations: {summary: "Consensus group 4 of chronon has no leader."}
  - name: Only lasting delays, failures and drops are reported
    interval: 1m
    input_series:
      - {series: 'chronon_group_timer_overdue_seconds{job="chronon",instance="a",group="4"}', values: 60 0 60x30}
      - {series: 'chronon_endpoint_breaker{job="chronon",instance="a",topic="t",endpoint="e"}', values: 0 2x4 1 2x30}
      - {series: 'chronon_endpoint_paused{job="chronon",instance="a",topic="t",endpoint="e"}', values: 0 1x30}
      - {series: 'chronon_udp_dropped_total{job="chronon",instance="a",reason="denied"}', values: 0+1x30}
      - {series: 'chronon_udp_dropped_total{job="chronon",instance="a",reason="malformed"}', values: 0 1x30}
      - {series: 'chronon_spans_dropped_total{job="chronon",instance="a",reason="queue_full"}', values: 0+1x30}
    alert_rule_test:
      - {alertname: ChrononTimersLate, eval_time: 6m, exp_alerts: []}
      - alertname: ChrononTimersLate
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: chronon, group: "4"}
            exp_annotations: {summary: "Timers of consensus group 4 are more than 10 seconds late."}
      - {alertname: ChrononEndpointFailing, eval_time: 10m, exp_alerts: []}
      - alertname: ChrononEndpointFailing
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: chronon, topic: t, endpoint: e}
            exp_annotations: {summary: "The circuit breaker of endpoint e of t stays open."}
      - {alertname: ChrononEndpointPaused, eval_time: 10m, exp_alerts: []}
      - alertname: ChrononEndpointPaused
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: chronon, topic: t, endpoint: e}
            exp_annotations: {summary: "Endpoint e of t is paused, and its events wait."}
      - {alertname: ChrononDatagramsDropped, eval_time: 9m, exp_alerts: []}
      - alertname: ChrononDatagramsDropped
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: chronon, reason: denied}
            exp_annotations: {summary: "UDP datagrams are being dropped: denied."}
      - {alertname: ChrononSpansDropped, eval_time: 9m, exp_alerts: []}
      - alertname: ChrononSpansDropped
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: info, job: chronon, reason: queue_full}
            exp_annotations: {summary: "Spans are being dropped: queue_full."}
