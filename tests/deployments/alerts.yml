# Tests of the alert rules in docs/operations.md. Run them with `.ci/run alerts`. Time 0 is the start of 1970.
rule_files: [rules.yml]
evaluation_interval: 5m

tests:
  - name: all holders of a weekly job are gone, and the leader changes later
    interval: 5m
    input_series:
      - series: bruit_schedule_success_due_seconds{cluster="c", node="a", schedule="job"}
        values: 604800x2500 stale
      - series: bruit_schedule_success_due_seconds{cluster="c", node="b", schedule="job"}
        values: _x2500 604800x2000
    alert_rule_test:
      - { alertname: BruitScheduleOverdue, eval_time: 6d }
      - alertname: BruitScheduleOverdue
        eval_time: 7d2h
        exp_alerts: &overdue [{ exp_labels: { cluster: c, schedule: job, severity: warning } }]
      - { alertname: BruitScheduleOverdue, eval_time: 14d, exp_alerts: *overdue }

  - name: a holder whose clock is a year ahead has blocked the record
    interval: 5m
    input_series:
      - series: bruit_schedule_success_due_seconds{cluster="c", node="leader", schedule="job"}
        values: 86400x48 0x48
      - series: bruit_schedule_success_due_seconds{cluster="c", node="holder", schedule="job"}
        values: 86400x48 31622400x48
    alert_rule_test:
      - { alertname: BruitScheduleOverdue, eval_time: 4h }
      - { alertname: BruitScheduleOverdue, eval_time: 4h10m, exp_alerts: *overdue }

  - name: a daily job is retired, and its record is deleted
    interval: 5m
    input_series:
      - series: bruit_schedule_success_due_seconds{cluster="c", node="a", schedule="job"}
        values: 86400x144 stale
    alert_rule_test:
      - { alertname: BruitScheduleOverdue, eval_time: 1d2h }

  - name: a monthly job becomes hourly, and fails
    interval: 5m
    input_series:
      - series: bruit_schedule_success_due_seconds{cluster="c", node="a", schedule="job"}
        values: 2678400x288 90000x48
    alert_rule_test:
      - { alertname: BruitScheduleOverdue, eval_time: 1d1h30m }
      - { alertname: BruitScheduleOverdue, eval_time: 1d2h10m, exp_alerts: *overdue }

  - name: an intermediate CA expires soon
    interval: 5m
    input_series:
      - series: bruit_concern{cluster="c", node="a", kind="certificate"}
        values: 0x11 1x12
    alert_rule_test:
      - { alertname: BruitCertificate, eval_time: 1h5m }
      - alertname: BruitCertificate
        eval_time: 1h20m
        exp_alerts: [{ exp_labels: { cluster: c, node: a, kind: certificate, severity: warning } }]
