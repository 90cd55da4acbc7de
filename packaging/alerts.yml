# Prometheus rules to use beside those of etcd's mixin.
groups:
  - name: sternpost
    rules:
      - alert: SternpostDataNearLimit
        expr: etcd_mvcc_db_total_size_in_use_in_bytes / ignoring(limit) group_right sternpost_data_limit_bytes > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of the space that its {{ $labels.limit }} allows."
