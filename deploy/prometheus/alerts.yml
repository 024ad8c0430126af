# What should wake somebody (severity page) or wait for the morning (severity ticket).
# Rules keep the label `cluster`, so that one Prometheus may watch several; prometheus.yml sets it.
# Each runbook_url names an entry of docs/runbook.md: put in the address under which your engineers read it. Tests:
# promtool test rules *_test.yml

groups:
  - name: tidewater-nodes
    rules:
      - alert: TidewaterNodeDown
        expr: up{job="tidewater"} == 0
        for: 30s
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaternodedown
          summary: "{{ $labels.instance }} is not responding."
          action: >-
            Check the process and its log. Its rooms fail over to other origins; viewers of an edge reconnect to
            another edge.

      - alert: TidewaterRestarting
        # Starts after a stop in order are planned; six in ten minutes are a supervisor that stops it.
        expr: >-
          (changes(process_start_time_seconds{job="tidewater"}[10m]) > 2
            unless on (cluster, instance) tidewater_node_planned_start == 1)
          or changes(process_start_time_seconds{job="tidewater"}[10m]) > 5
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterrestarting
          summary: "{{ $labels.instance }} has restarted {{ $value }} times in ten minutes."
          action: >-
            Check the last log lines before each restart for the cause. If they all report "stopped", check what is
            stopping the process, such as a liveness probe or a supervisor.

      - alert: TidewaterFilesRunningOut
        expr: process_open_fds{job="tidewater"} / process_max_fds{job="tidewater"} > 0.8
        for: 1m
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterfilesrunningout
          summary: "{{ $labels.instance }} is using {{ $value | humanizePercentage }} of its open file limit."
          action: "Each viewer and publisher uses a socket. Raise LimitNOFILE or add an edge."

      - alert: TidewaterOverloaded
        expr: >-
          avg_over_time(tidewater_overload_active[5m]) > 0.5
          or sum without (work) (increase(tidewater_overload_shed_total[5m])) > 0
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewateroverloaded
          summary: "{{ $labels.instance }} is rejecting or shedding work for lack of {{ $labels.resource }}."
          action: "Add a node, or raise this node's limit."

      - alert: TidewaterBandwidthShort
        expr: tidewater_edge_bandwidth_usage_ratio > 0.8
        for: 10m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterbandwidthshort
          summary: "The viewers of {{ $labels.instance }} use most of its bandwidth."
          action: "Add an edge in its region."

      - alert: TidewaterDiskFilling
        expr: >-
          tidewater_disk_free_bytes / tidewater_disk_size_bytes < 0.15
          or (tidewater_disk_free_bytes / tidewater_disk_size_bytes < 0.5
            and predict_linear(tidewater_disk_free_bytes[6h], 86400) < 0)
        for: 15m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterdiskfilling
          summary: "The node.data disk on {{ $labels.instance }} has {{ $value | humanizePercentage }} free space."
          action: "Free up space or enlarge the disk. A full disk stops gifts, events and the control store."

      - alert: TidewaterDiskFull
        expr: tidewater_disk_free_bytes / tidewater_disk_size_bytes < 0.05
        for: 5m
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterdiskfull
          summary: "The node.data disk on {{ $labels.instance }} has only {{ $value | humanizePercentage }} free space."
          action: "Free up space immediately. A full disk stops gifts, events and the control store."

      - alert: TidewaterClockOff
        expr: abs(tidewater_node_clock_offset_seconds) > 3
        for: 1m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterclockoff
          summary: "The clock of {{ $labels.instance }} differs from the other nodes' by {{ $value | humanizeDuration }}."
          action: >-
            Check time synchronization (timedatectl). Unless a majority of clocks are correct, tokens and keys expire
            at the wrong time.

      - alert: TidewaterMixedVersions
        expr: count by (cluster) (count by (cluster, version) (tidewater_build_info)) > 1
        for: 1d
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatermixedversions
          summary: "Nodes have been running {{ $value }} different versions for a day."
          action: "Finish the upgrade. New features are unavailable until all nodes run the new release."

      - alert: TidewaterStoreRefused
        expr: tidewater_cluster_fault{subject=~"ledger|recordings"} == 1
        for: 1m
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterstorerefused
          summary: "{{ $labels.instance }} cannot use its {{ $labels.subject }} store."
          action: "Run `tidewater cluster status` for the cause and the remedy."

      - alert: TidewaterConfigDiffers
        expr: tidewater_cluster_config_differences > 0 or tidewater_cluster_fault{subject=~"config|settings"} == 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterconfigdiffers
          summary: "The configuration of {{ $labels.instance }} differs from the cluster-wide settings."
          action: "Run `tidewater cluster config diff`, then correct the file or set the cluster-wide value."

      - alert: TidewaterReloadFailed
        expr: tidewater_cluster_fault{subject="reload"} == 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterreloadfailed
          summary: "{{ $labels.instance }} could not reload its configuration."
          action: "Run `tidewater cluster status` for the cause. Correct it before the node restarts."

      - alert: TidewaterBackupFailing
        expr: tidewater_cluster_fault{subject=~"backup|ledger-copy"} == 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterbackupfailing
          summary: "Scheduled backups on {{ $labels.instance }} are failing."
          action: "Run `tidewater cluster status` for the cause."

      - alert: TidewaterBug
        expr: >-
          increase(tidewater_wire_services_failed_total[10m]) > 0
          or increase(tidewater_edge_panics_total[10m]) > 0
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterbug
          summary: "A task on {{ $labels.instance }} panicked. The node is still running."
          action: "Report a bug, and include the error from the node's log."

  - name: tidewater-control
    rules:
      - alert: TidewaterNoLeader
        # A cluster whose control nodes are all gone has no figure, but targets.
        expr: >-
          (sum by (cluster) (tidewater_raft_is_leader)
            or 0 * count by (cluster) (up{job="tidewater"})) < 1
        for: 15s
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaternoleader
          summary: "The control plane has no leader."
          action: >-
            Running streams continue, but new rooms cannot start. Check that a majority of the control nodes are up
            and can reach each other on the cluster's UDP port.

      - alert: TidewaterQuorumAtRisk
        # Of three voters one is missing, of five two. Clusters of one or two voters are built that way.
        expr: >-
          max by (cluster) (tidewater_raft_voters_reachable) < max by (cluster) (tidewater_raft_voters)
          and max by (cluster) (tidewater_raft_voters_reachable)
            - floor(max by (cluster) (tidewater_raft_voters) / 2) == 1
        for: 5m
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterquorumatrisk
          summary: "Only {{ $value }} voters are reachable; one more failure loses the quorum."
          action: "Restore the missing voter; `tidewater cluster status` identifies it."

      - alert: TidewaterLeaderUnreachable
        expr: tidewater_control_leader_reachable == 0
        for: 15s
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterleaderunreachable
          summary: "{{ $labels.instance }} cannot reach the control plane leader."
          action: "If other nodes can reach the leader, check this node's network and its connection errors."

      - alert: TidewaterStateStale
        expr: tidewater_control_state_age_seconds > 15 and tidewater_control_leader_reachable == 1
        for: 1m
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterstatestale
          summary: "{{ $labels.instance }} reaches the leader, but receives no revocations or new rooms."
          action: "Check its log for lost watches, and `tidewater cluster status` for a control node that lags."

      - alert: TidewaterControlFault
        expr: increase(tidewater_raft_restarts_total[10m]) > 0
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatercontrolfault
          summary: "The control plane on {{ $labels.instance }} restarted after a fault."
          action: >-
            Check the node's log for the fault, usually a full or failing disk. The other control nodes continue to
            run.

      - alert: TidewaterControlEmpty
        expr: tidewater_control_empty == 1
        for: 2m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatercontrolempty
          summary: "The control store of {{ $labels.instance }} is empty; the node does not vote."
          action: >-
            The node is new or has lost its disk. Add it with `tidewater cluster add ID HOST:PORT`. Until then, one
            more failure may lose the quorum.

      - alert: TidewaterRoomStateFull
        expr: >-
          max by (cluster) (tidewater_control_room_state_bytes / (tidewater_control_room_state_limit_bytes > 0)) >= 0.9
          or max by (cluster) (tidewater_control_full_rooms) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterroomstatefull
          summary: "Room state has reached 90% of a size limit. At the limit, new bans and settings are not stored."
          action: "Run `tidewater room records`, and remove keys, bans or restream targets that are no longer needed."

      - alert: TidewaterControlStoreLarge
        # A snapshot of the state may have 512 MiB; most clusters need a few.
        expr: tidewater_disk_store_bytes{store="control"} > 256 * 1024 * 1024
        for: 1h
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatercontrolstorelarge
          summary: "The control store on {{ $labels.instance }} has grown to {{ $value | humanize1024 }}B."
          action: "Check for an application that creates an unbounded number of keys, settings or revocations."

      - alert: TidewaterControlBackupOld
        # A restart forgets the time, and any node may have been asked. A cluster younger than two days has time.
        expr: >-
          time() - max by (cluster) (max_over_time(tidewater_control_backup_timestamp_seconds[7d])) > 2 * 86400
          and max by (cluster) (tidewater_control_backup_timestamp_seconds offset 2d) >= 0
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatercontrolbackupold
          summary: "The control plane has not been backed up for more than two days."
          action: "Check the job that runs `tidewater cluster backup`."

      - alert: TidewaterElections
        expr: changes(tidewater_raft_term[10m]) > 3
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterelections
          summary: "{{ $labels.instance }} has seen more than three leader elections in ten minutes."
          action: "Control nodes are too slow or poorly connected. Check disk latency, CPU usage and packet loss."

      - alert: TidewaterSlowControlDisk
        expr: >-
          histogram_quantile(0.99,
            sum by (cluster, instance, le) (rate(tidewater_raft_sync_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterslowcontroldisk
          summary: "Control store p99 write latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          action: "Room placement waits for this disk. Move node.data to a faster disk."

  - name: tidewater-media
    rules:
      - alert: TidewaterMediaLag
        expr: tidewater_edge_media_lag_seconds > 5
        for: 30s
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatermedialag
          summary: "A live room on {{ $labels.instance }} is {{ $value | humanizeDuration }} behind."
          action: >-
            If one edge is affected, check its network and CPU. If all are, check the room's home and its publisher.
            Find the room with `tidewater room list --sort lag`.

      - alert: TidewaterPublishersLost
        expr: >-
          (sum by (cluster) (tidewater_origin_publishers)
            or 0 * sum by (cluster) (tidewater_origin_publishers offset 2m))
            < 0.5 * sum by (cluster) (tidewater_origin_publishers offset 2m)
          and sum by (cluster) (tidewater_origin_publishers offset 2m) >= 10
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterpublisherslost
          summary: "The number of publishers has dropped by more than half within two minutes."
          action: "Check that the RTMP port is reachable from outside, then check the origins' rejection reasons."

      - alert: TidewaterRefusing
        # Not unknown_room: that is the end of every popular stream.
        expr: sum by (cluster, role, reason) (rate(tidewater_refused_total{reason!="unknown_room"}[5m])) > 5
        for: 5m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterrefusing
          summary: "{{ $labels.role }} is rejecting {{ $value | humanize }} requests per second: {{ $labels.reason }}."
          action: "Check the reason label. Typical causes are a limit that is too low, an expired key or an attack."

      - alert: TidewaterStandbyEncoderLost
        expr: tidewater_origin_lost_standby_encoders > 0
        for: 30s
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterstandbyencoderlost
          summary: "{{ $value }} rooms on {{ $labels.instance }} have lost their main or their backup encoder."
          action: "Find the warning `backup_lost` or `main_lost` in the log, and restart that encoder."

  - name: tidewater-links
    rules:
      - alert: TidewaterDialsFail
        expr: sum by (cluster, instance, reason) (rate(tidewater_wire_dials_failed_total[5m])) > 0.2
        for: 5m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterdialsfail
          summary: "{{ $labels.instance }} cannot reach other nodes: {{ $labels.reason }}."
          action: >-
            Check the reason label. timeout: the UDP port is blocked or the peer is down. tls: the certificates do not
            match. wrong_cluster, incompatible: the peer belongs to another cluster or runs an incompatible version.

      - alert: TidewaterLinkSaturated
        # Skipped media also counts suspensions that begin and end between two scrapes. 0.1 is one room suspended for
        # a tenth of the time.
        expr: >-
          sum by (cluster, instance, region) (tidewater_link_suspended_rooms) > 0
          or sum by (cluster, instance, region) (rate(tidewater_link_skipped_media_seconds_total[1m])) > 0.1
        for: 2m
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterlinksaturated
          summary: "A link from {{ $labels.instance }} to region {{ $labels.region }} is saturated."
          action: >-
            Viewers of the least-watched rooms receive no media in that region. Run `tidewater cluster links` to
            identify the link.

      - alert: TidewaterLinkFailed
        expr: tidewater_wire_bypasses > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterlinkfailed
          summary: "{{ $labels.instance }} reaches another node only through a third."
          action: >-
            The direct path between two nodes has failed. The warnings of this node's /readyz name them; check the
            route and the firewall between them.

      - alert: TidewaterAddressChanged
        expr: tidewater_cluster_fault{subject="address"} == 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewateraddresschanged
          summary: "The host name of {{ $labels.instance }} no longer resolves to its advertised address."
          action: "Correct the DNS record, or restart the node if its address has changed."

      - alert: TidewaterNodeUnreachable
        expr: tidewater_cluster_fault{subject="reachability"} == 1
        for: 2m
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaternodeunreachable
          summary: "Other nodes cannot connect to {{ $labels.instance }}."
          action: "Open its UDP port for the other nodes, or correct cluster.advertise."

      - alert: TidewaterDuplicateNode
        expr: tidewater_cluster_duplicate_nodes > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterduplicatenode
          summary: "Two processes use one node ID."
          action: "Run `tidewater cluster status` for the address of the copy, and `tidewater join --replace` there."

      - alert: TidewaterCertificateNotRenewed
        expr: tidewater_cluster_fault{subject="certificate"} == 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatercertificatenotrenewed
          summary: "{{ $labels.instance }} cannot renew its cluster certificate, or that certificate or the CA expires soon."
          action: "Run `tidewater cluster status` for the cause and the remedy."

      - alert: TidewaterCertificateExpires
        expr: tidewater_wire_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatercertificateexpires
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          action: "Run `tidewater cluster status` to see why the certificate was not renewed."

      - alert: TidewaterCertificateExpiresNow
        expr: tidewater_wire_certificate_expiry_timestamp_seconds - time() < 2 * 86400
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatercertificateexpiresnow
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          action: "Renew the certificate immediately. After it expires, the node cannot reconnect to other nodes."

      - alert: TidewaterCaExpires
        expr: min by (cluster) (tidewater_wire_ca_expiry_timestamp_seconds) - time() < 180 * 86400
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatercaexpires
          summary: "The cluster's CA expires in {{ $value | humanizeDuration }}."
          action: "Replace the CA, then the certificates of all nodes."

      - alert: TidewaterCaExpiresNow
        expr: min by (cluster) (tidewater_wire_ca_expiry_timestamp_seconds) - time() < 14 * 86400
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatercaexpiresnow
          summary: "The cluster's CA expires in {{ $value | humanizeDuration }}."
          action: "Replace the CA immediately. After it expires, nodes cannot connect to each other."

      - alert: TidewaterAcmeFailing
        expr: tidewater_cluster_fault{subject="acme"} == 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewateracmefailing
          summary: "{{ $labels.instance }} cannot obtain or renew its public certificate."
          action: "Run `tidewater doctor` on the node; check the DNS records and that port 80 is open."

      - alert: TidewaterPublicCertificateExpires
        # ACME renews with a third of the lifetime left, so a week means failure unless certificates last under 21 days.
        expr: >-
          label_replace(tidewater_edge_certificate_expiry_timestamp_seconds, "key", "http.tls", "", "")
            - time() < 7 * 86400
          or label_replace(tidewater_api_certificate_expiry_timestamp_seconds, "key", "api.tls", "", "")
            - time() < 7 * 86400
          or label_replace(tidewater_rtmp_certificate_expiry_timestamp_seconds, "key", "rtmp.tls", "", "")
            - time() < 7 * 86400
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterpubliccertificateexpires
          summary: "The certificate of {{ $labels.key }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          action: >-
            Fix certificate renewal; `tidewater doctor` reports the cause. The node reloads a new certificate
            automatically.

      - alert: TidewaterPublicCertificateExpiresNow
        expr: >-
          label_replace(tidewater_edge_certificate_expiry_timestamp_seconds, "key", "http.tls", "", "")
            - time() < 86400
          or label_replace(tidewater_api_certificate_expiry_timestamp_seconds, "key", "api.tls", "", "")
            - time() < 86400
          or label_replace(tidewater_rtmp_certificate_expiry_timestamp_seconds, "key", "rtmp.tls", "", "")
            - time() < 86400
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterpubliccertificateexpiresnow
          summary: "The certificate of {{ $labels.key }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          action: >-
            Fix certificate renewal immediately. Players, encoders and API clients reject an expired certificate.

  - name: tidewater-application
    rules:
      - alert: TidewaterWebhooksFailing
        expr: >-
          sum by (cluster, event) (rate(tidewater_hooks_decisions_total{outcome="failed"}[5m]))
            > 0.5 * sum by (cluster, event) (rate(tidewater_hooks_decisions_total[5m]))
        for: 1m
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterwebhooksfailing
          summary: "{{ $labels.event }} webhook requests to the application's back-end are failing."
          action: >-
            Check the back-end. While on_publish fails, publishers are rejected unless hooks.on_failure allows them.

      - alert: TidewaterNoticesDropped
        expr: sum by (cluster, instance, reason) (increase(tidewater_hooks_dropped_total[15m])) > 0
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaternoticesdropped
          summary: "{{ $labels.instance }} has dropped webhook notifications: {{ $labels.reason }}."
          action: "Check the back-end's responses, then compare its list of rooms with `tidewater room list`."

      - alert: TidewaterIssuerKeysOld
        expr: tidewater_issuer_up == 0
        for: 1h
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterissuerkeysold
          summary: "{{ $labels.instance }} has been unable to fetch the token issuer's keys (JWKS) for an hour."
          action: >-
            Check auth.jwks or auth.jwks_url. The previous keys remain valid, but tokens signed with new keys are
            rejected.

  - name: tidewater-events
    rules:
      - alert: TidewaterGiftsUnavailable
        # Only the node that keeps the store has the metric: without that node there is none.
        expr: >-
          tidewater_events_store_up == 0
          or (0 * count by (cluster) (up{job="tidewater"}) unless on (cluster) tidewater_events_store_up)
        for: 30s
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatergiftsunavailable
          summary: "The event store {{ with $labels.instance }}on {{ . }} {{ end }}is not writable; gifts are rejected."
          action: >-
            If the alert has no instance label, the node that hosts the store is down. Otherwise the node logs the
            cause once, such as a full disk, a locked file or an unavailable database. The store recovers
            automatically when the cause is resolved.

      - alert: TidewaterEventsDropped
        expr: sum by (cluster, instance, reason) (increase(tidewater_events_dropped_total[15m])) > 0
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatereventsdropped
          summary: "{{ $labels.instance }} has dropped events: {{ $labels.reason }}. Gifts are never dropped."
          action: "Check whether the event store is unavailable or too slow."

      - alert: TidewaterOutboxStuck
        # A busy node rarely has an empty outbox, but it keeps a small one.
        expr: >-
          min_over_time(tidewater_events_outbox_bytes[30m]) > 1024 * 1024
          or increase(tidewater_events_outbox_overflow_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewateroutboxstuck
          summary: "The outbox of moderation and audit events on {{ $labels.instance }} is backed up or has overflowed."
          action: "Restore the event store, and check the disk of node.data."

      - alert: TidewaterLedgerBackupOld
        expr: >-
          time() - tidewater_events_backup_timestamp_seconds > 2 * 86400
          and tidewater_events_backup_timestamp_seconds offset 2d >= 0
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterledgerbackupold
          summary: "The ledger on {{ $labels.instance }} has not been backed up for more than two days."
          action: "Check the job that runs `tidewater events backup` on this machine."

  - name: tidewater-edge-errors
    rules:
      - alert: TidewaterEdgeFull
        expr: >-
          tidewater_edge_connections / tidewater_edge_connections_limit > 0.9
          or tidewater_room_pressure == 2
        for: 2m
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewateredgefull
          summary: "{{ $labels.instance }} is at capacity: new viewers or members are queued or rejected."
          action: "Add an edge, or direct viewers to other edges."

      - alert: TidewaterEdgeBusy
        expr: >-
          tidewater_edge_connections / tidewater_edge_connections_limit > 0.75
          or tidewater_room_pressure >= 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewateredgebusy
          summary: "{{ $labels.instance }} is close to its connection, CPU or memory limit."
          action: "Add an edge before the next popular stream."

      - alert: TidewaterEdgeErrors
        # Without 503, which busy and draining edges answer on purpose.
        expr: sum by (cluster, instance, kind) (rate(tidewater_edge_http_errors_total{status="500"}[2m])) > 0.5
        for: 1m
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewateredgeerrors
          summary: "{{ $labels.instance }} is failing {{ $value | humanize }} requests per second: {{ $labels.kind }}."
          action: "These failures stall players. Check the errors in the node's log for the room and the cause."

      - alert: TidewaterEdgeError
        expr: sum by (cluster, instance, kind) (increase(tidewater_edge_http_errors_total{status="500"}[10m])) > 0
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewateredgeerror
          summary: "{{ $labels.instance }} has responded with HTTP 500: {{ $labels.kind }}."
          action: "Report a bug, and include the error from the node's log. No stream should cause this response."

      - alert: TidewaterMediaMissing
        expr: >-
          sum by (cluster, instance) (rate(tidewater_edge_http_errors_total{kind=~"segment|part",status="503"}[5m])) > 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatermediamissing
          summary: "{{ $labels.instance }} is missing media segments or parts: {{ $value | humanize }} requests per second."
          action: "Check packet loss between this edge and the rooms' homes, and the homes' CPU."

  - name: tidewater-transcoding
    rules:
      - alert: TidewaterTranscodingFailing
        expr: rate(tidewater_transcode_failures_total[3m]) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatertranscodingfailing
          summary: "Transcoding is failing for rooms whose home is {{ $labels.instance }}."
          action: "Add transcoders, or fix the cause reported in the log."

  - name: tidewater-recording
    rules:
      - alert: TidewaterRecordingStoreFailing
        expr: rate(tidewater_record_upload_errors_total[2m]) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterrecordingstorefailing
          summary: "{{ $labels.instance }} cannot write recordings to the store."
          action: "Check the store's availability, credentials and free space before the spool fills up."

      - alert: TidewaterExportFailing
        expr: tidewater_export_failing == 1
        for: 30m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterexportfailing
          summary: "{{ $labels.instance }} cannot {{ $labels.task }} events in {{ $labels.sink }}."
          action: "Fix the cause reported in the node's log. The export then catches up automatically."

      - alert: TidewaterRecordingSpaceLow
        expr: predict_linear(tidewater_record_spool_free_bytes[10m], 1800) < 1e6
        for: 5m
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterrecordingspacelow
          summary: "{{ $labels.instance }} is predicted to run out of spool space for recordings within 30 minutes."
          action: "Restore access to the store, free up space on the node.data disk, or raise record.spool."

      - alert: TidewaterRecordingLost
        expr: increase(tidewater_record_lost_segments_total[10m]) > 0
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterrecordinglost
          summary: "{{ $labels.instance }} has failed to record segments."
          action: "Free up space for the spool, or repair the link to the rooms' homes."

      - alert: TidewaterRoomNotRecorded
        expr: tidewater_record_unrecorded_rooms > 0
        for: 1m
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterroomnotrecorded
          summary: "{{ $labels.instance }} has live rooms that should be recorded but are not."
          action: "Start an edge with record.recorder enabled, or restore its access to the store."

      - alert: TidewaterRecordingSweepFailed
        expr: increase(tidewater_record_sweep_errors_total[1h]) > 0
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterrecordingsweepfailed
          summary: "{{ $labels.instance }} has failed to delete expired recordings or to archive chat."
          action: "Fix the cause reported in the node's log. The next sweep catches up."
