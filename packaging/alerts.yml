# Prometheus rules to use beside those of etcd's mixin.
groups:
  - name: sternpost
    rules:
      - alert: SternpostDataNearLimit
        # Kept history does not count, because it yields to writes.
        expr: |
          (etcd_mvcc_db_total_size_in_use_in_bytes - sternpost_history_kept_bytes or etcd_mvcc_db_total_size_in_use_in_bytes)
          / ignoring(limit) group_right sternpost_data_limit_bytes > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of the space that its {{ $labels.limit }} allows."
          description: "`sternpost status` shows what takes the space. See docs/operate/maintenance.md#clear-nospace in Sternpost's manual."
      - alert: SternpostCorrupt
        # A member soon replaces its corrupt file, and its disk should still be checked.
        expr: max_over_time(etcd_debugging_server_alarms{alarm_type="CORRUPT"}[30m]) == 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has reported the alarm CORRUPT; read its log."
          description: "See docs/operate/maintenance.md#check-for-corruption in Sternpost's manual."
      - alert: SternpostMemberDown
        expr: etcd_network_active_peers == 0
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} gets no answer from member {{ $labels.Remote }}; its log has the URL and the reason."
          description: "See docs/operate/troubleshooting.md#members in Sternpost's manual."
      - alert: SternpostMemberBehind
        expr: sternpost_member_behind_frames > 1000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has yet to apply {{ $value }} frames that other members have committed."
          description: "See docs/operate/troubleshooting.md#members in Sternpost's manual."
      - alert: SternpostMemberCopying
        # A member that copies again and again is never seen copying for long.
        expr: max_over_time(sternpost_member_copying[5m]) == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps fetching the state of another member, and serves no client meanwhile."
          description: "See docs/operate/troubleshooting.md#members in Sternpost's manual."
      - alert: SternpostMemberDiffers
        # The member soon starts again to fetch a copy, and the cause should still be looked for.
        expr: max_over_time(sternpost_member_differs[30m]) == 1
        labels:
          severity: critical
        annotations:
          summary: "The state of {{ $labels.instance }} has differed from that of other members; read its log."
          description: "See docs/operate/troubleshooting.md#members in Sternpost's manual."
      - alert: SternpostMemberDiverged
        expr: sternpost_member_diverged_folders > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} keeps files in diverged/ that may have writes which the cluster lost."
          description: "See docs/operate/disaster-recovery.md#diverged-files in Sternpost's manual."
      - alert: SternpostMemberStalled
        expr: sternpost_member_stalled == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot log, commit or apply writes; look at its volume and its link."
          description: "See docs/operate/troubleshooting.md#members in Sternpost's manual."
      - alert: SternpostMemberClockOff
        expr: abs(sternpost_member_clock_offset_seconds) > 5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value }} seconds ahead of the other members'."
          description: "See docs/operate/troubleshooting.md#members in Sternpost's manual."
      - alert: SternpostCertificateExpiresSoon
        expr: (sternpost_certificate_expiry_timestamp_seconds - time() >= 0) <= 30 * 86400
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The certificate {{ $labels.subject }} in {{ $labels.file }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          description: "See docs/operate/security.md#expiry in Sternpost's manual."
      - alert: SternpostCertificateExpired
        expr: sternpost_certificate_expiry_timestamp_seconds < time()
        labels:
          severity: critical
        annotations:
          summary: "The certificate {{ $labels.subject }} in {{ $labels.file }} of {{ $labels.instance }} has expired."
          description: "See docs/operate/security.md#expiry in Sternpost's manual."
      - alert: SternpostBackupLate
        expr: sternpost_backup_lag_seconds > sternpost_backup_interval_seconds + 60
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The backup of {{ $labels.instance }} lacks the changes of {{ $value }} seconds; read the leader's log."
          description: "See docs/operate/troubleshooting.md#backup in Sternpost's manual."
      - alert: SternpostBackupStopped
        expr: sternpost_backup_stopped > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} had a continuous backup, and runs without one; give --backup-to or --no-backup."
          description: "See docs/operate/troubleshooting.md#backup in Sternpost's manual."
      - alert: SternpostBackupConflict
        expr: sternpost_backup_prefix_conflict > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Another store owns or contests the backup prefix of {{ $labels.instance }}; its log names the next step."
          description: "See docs/operate/troubleshooting.md#backup in Sternpost's manual."
      - alert: SternpostBackupFullsFail
        expr: |
          increase(sternpost_backup_objects_total{kind="full",result="failed"}[6h]) > 2
          unless ignoring (result) increase(sternpost_backup_objects_total{kind="full",result="done"}[6h]) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The full backups of {{ $labels.instance }} fail, so nothing is pruned; read its log."
          description: "See docs/operate/troubleshooting.md#backup in Sternpost's manual."
      - alert: SternpostBackupHole
        # A start may find a hole before the first scrape, so a new series above 0 counts too.
        expr: sternpost_backup_holes_total > 0 unless sternpost_backup_holes_total == sternpost_backup_holes_total offset 1h
        labels:
          severity: warning
        annotations:
          summary: "The backup of {{ $labels.instance }} has a hole; `sternpost backup list` shows it."
          description: "See docs/operate/troubleshooting.md#backup in Sternpost's manual."
      - alert: SternpostReplicaBehind
        expr: sternpost_replica_lag_seconds > 30 and sternpost_replica_stopped == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The replica {{ $labels.instance }} is {{ $value }} seconds behind its etcd; run `sternpost status`."
          description: "See docs/migrate/beside-etcd.md#watch-it in Sternpost's manual."
      - alert: SternpostReplicaStopped
        expr: sternpost_replica_stopped > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The replica {{ $labels.instance }} has stopped, and may have writes that its etcd has lost; run `sternpost status`."
          description: "See docs/migrate/beside-etcd.md#watch-it in Sternpost's manual."
      - alert: SternpostReplicaHashesDiffer
        expr: sternpost_replica_hashes_differ > 0
        labels:
          severity: critical
        annotations:
          summary: "The replica {{ $labels.instance }} and its etcd have different data; run `sternpost status`."
          description: "See docs/migrate/beside-etcd.md#watch-it in Sternpost's manual."
      - alert: SternpostManyDeniedCalls
        # Clients learn by a refusal that their token has expired, and etcdctl's health check takes a denial for success.
        expr: |
          rate(sternpost_denied_calls_total{reason=~"login|anonymous"}[5m]) > 0.1
          or rate(sternpost_denied_calls_total{reason="permission"}[5m]) > 0.5
          or rate(sternpost_denied_calls_total{reason="token"}[5m]) > 5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps denying calls ({{ $labels.reason }}); its log names users and addresses."
          description: "See docs/operate/troubleshooting.md#alerts in Sternpost's manual."
      - alert: SternpostAuditLinesDropped
        expr: increase(sternpost_audit_lines_dropped_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "The audit log of {{ $labels.instance }} drops lines; its disk is full or slow."
          description: "See docs/operate/troubleshooting.md#alerts in Sternpost's manual."
