# Prometheus alert rules for a Chronon cluster. Add this file to `rule_files`, and scrape each node's /metrics in a job
# whose name starts with `chronon`, one job for each cluster. docs/operations/monitoring.md explains the alerts.
#
#   promtool check rules alerts.yaml
#   promtool test rules alerts.test.yaml
groups:
  - name: chronon-nodes
    rules:
      - alert: ChrononNodeDown
        expr: up{job=~"chronon.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer scrapes."
      - alert: ChrononNodeNotReady
        expr: chronon_ready == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot serve; `chronon status` shows the reason."
      - alert: ChrononUnavailable
        # A node that is down has no chronon_ready, so its `up` stands in.
        expr: max by (job) (chronon_ready or 0 * up{job=~"chronon.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} is ready."
      - alert: ChrononDiskFull
        expr: chronon_disk_full > 0
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full."
      - alert: ChrononDiskCorruption
        expr: increase(chronon_disk_faults_found_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found corrupt data on its disk."
      - alert: ChrononClockWrong
        expr: chronon_clock_outvoted > 0 or chronon_clocks_disagree > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} does not agree with a majority."
      - alert: ChrononClockJumped
        expr: chronon_clock_jump_seconds > 0 or chronon_time_ahead_seconds > 300
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A jump of the clock of {{ $labels.instance }} waits for an operator."
      - alert: ChrononCertificateExpiring
        expr: chronon_tls_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.key }} of {{ $labels.instance }} expires within 14 days."

  - name: chronon-consensus
    rules:
      - alert: ChrononGroupWithoutLeader
        # Every node reports every group, so this also fires if all of a group's replicas are down.
        expr: max by (job, group) (chronon_group_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Consensus group {{ $labels.group }} of {{ $labels.job }} has no leader."
      - alert: ChrononReplicasDiverged
        expr: chronon_groups_diverged > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} and another voter computed different results from one log."
      - alert: ChrononGroupHalted
        expr: chronon_group_halted > 0
        labels: {severity: critical}
        annotations:
          summary: "Consensus group {{ $labels.group }} has halted on {{ $labels.instance }}."
      - alert: ChrononTimersLate
        expr: max by (job, group) (chronon_group_timer_overdue_seconds) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Timers of consensus group {{ $labels.group }} are more than 10 seconds late."

  - name: chronon-events
    rules:
      - alert: ChrononConsumerLagGrowing
        # The maximum counts each consensus group once, however many replicas report it.
        expr: |
          sum by (job, topic, consumer_group) (max by (job, topic, consumer_group, group) (chronon_consumer_group_lag)) > 1000
          and deriv(
            sum by (job, topic, consumer_group) (max by (job, topic, consumer_group, group) (chronon_consumer_group_lag))[10m:1m]
          ) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Consumer group {{ $labels.consumer_group }} of {{ $labels.topic }} is falling behind."
      - alert: ChrononEventsWaiting
        expr: max by (job, topic, consumer_group) (chronon_consumer_group_oldest_waiting_seconds) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "An event of {{ $labels.topic }} has waited over 15 minutes for consumer group {{ $labels.consumer_group }}."
      - alert: ChrononTaskFailing
        expr: |
          sum by (job, topic, consumer_group, task) (rate(chronon_task_failures_total[10m]))
            > 0.5 * sum by (job, topic, consumer_group, task) (rate(chronon_task_run_seconds_count[10m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Most attempts at task {{ $labels.task }} of {{ $labels.topic }} fail."
      - alert: ChrononDeadLetters
        expr: |
          sum by (job, topic, consumer_group) (
            max by (job, topic, consumer_group, group) (chronon_consumer_group_dead_letters)
          ) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Consumer group {{ $labels.consumer_group }} of {{ $labels.topic }} has dead letters."
      - alert: ChrononEndpointFailing
        expr: max by (job, topic, endpoint) (chronon_endpoint_breaker) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The circuit breaker of endpoint {{ $labels.endpoint }} of {{ $labels.topic }} stays open."
      - alert: ChrononEndpointPaused
        expr: max by (job, topic, endpoint) (chronon_endpoint_paused) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Endpoint {{ $labels.endpoint }} of {{ $labels.topic }} is paused, and its events wait."
      - alert: ChrononDatagramsDropped
        expr: sum by (job, reason) (rate(chronon_udp_dropped_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "UDP datagrams are being dropped: {{ $labels.reason }}."
      - alert: ChrononSpansDropped
        expr: sum by (job, reason) (rate(chronon_spans_dropped_total[5m])) > 0
        for: 10m
        labels: {severity: info}
        annotations:
          summary: "Spans are being dropped: {{ $labels.reason }}."
