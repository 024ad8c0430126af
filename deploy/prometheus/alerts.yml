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
          summary: "{{ $labels.instance }} does not answer."
          action: >-
            Look at the process and its log. Rooms it was home of go on elsewhere; viewers of an
            edge go on at another one.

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
            The last lines of its log before each start say why. If each says "stopped", look at what stops it:
            a liveness probe, a supervisor.

      - alert: TidewaterFilesRunningOut
        expr: process_open_fds{job="tidewater"} / process_max_fds{job="tidewater"} > 0.8
        for: 1m
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterfilesrunningout
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its open files."
          action: "Each viewer and publisher is a socket: raise LimitNOFILE or add an edge."

      - alert: TidewaterOverloaded
        expr: >-
          avg_over_time(tidewater_overload_active[5m]) > 0.5
          or sum without (work) (increase(tidewater_overload_shed_total[5m])) > 0
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewateroverloaded
          summary: "{{ $labels.instance }} refuses or drops work for lack of {{ $labels.resource }}."
          action: "Add a node, or raise this node's limit."

      - alert: TidewaterDiskFilling
        expr: >-
          tidewater_disk_free_bytes / tidewater_disk_size_bytes < 0.15
          or (tidewater_disk_free_bytes / tidewater_disk_size_bytes < 0.5
            and predict_linear(tidewater_disk_free_bytes[6h], 86400) < 0)
        for: 15m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterdiskfilling
          summary: "{{ $value | humanizePercentage }} of the disk of node.data on {{ $labels.instance }} is free."
          action: "Make space or enlarge the disk: a full one stops gifts, events and the control store."

      - alert: TidewaterDiskFull
        expr: tidewater_disk_free_bytes / tidewater_disk_size_bytes < 0.05
        for: 5m
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterdiskfull
          summary: "Only {{ $value | humanizePercentage }} of the disk of node.data on {{ $labels.instance }} is free."
          action: "Make space now: a full disk stops gifts, events and the control store."

      - alert: TidewaterClockOff
        expr: abs(tidewater_node_clock_offset_seconds) > 3
        for: 1m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterclockoff
          summary: "The clock of {{ $labels.instance }} differs from the other nodes' by {{ $value | humanizeDuration }}."
          action: "See that its time is synchronised (timedatectl): without a majority of right clocks, tokens and keys end at the wrong time."

      - alert: TidewaterMixedVersions
        expr: count by (cluster) (count by (cluster, version) (tidewater_build_info)) > 1
        for: 1d
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatermixedversions
          summary: "Nodes have run {{ $value }} different versions for a day."
          action: "Finish the upgrade: what is new is used once all nodes have it."

      - alert: TidewaterStoreRefused
        expr: tidewater_cluster_fault{subject=~"ledger|recordings"} == 1
        for: 1m
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterstorerefused
          summary: "{{ $labels.instance }} cannot use its store for the {{ $labels.subject }}."
          action: "Run tidewater cluster status: it names the cause and the remedy."

      - alert: TidewaterConfigDiffers
        expr: tidewater_cluster_config_differences > 0 or tidewater_cluster_fault{subject="config"} == 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterconfigdiffers
          summary: "The configuration of {{ $labels.instance }} differs from the cluster-wide settings."
          action: "Run tidewater cluster config diff, then correct the file or set the value."

      - alert: TidewaterBackupFailing
        expr: tidewater_cluster_fault{subject="backup"} == 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterbackupfailing
          summary: "Scheduled backups of {{ $labels.instance }} fail."
          action: "Run tidewater cluster status: it names the cause."

      - alert: TidewaterBug
        expr: >-
          increase(tidewater_wire_services_failed_total[10m]) > 0
          or increase(tidewater_edge_panics_total[10m]) > 0
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterbug
          summary: "A task of {{ $labels.instance }} has panicked. The node goes on."
          action: "Report the error line of its log."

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
            Running rooms play on, new ones cannot start. See that more than half of the control
            nodes are up and reach each other on the cluster's UDP port.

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
          summary: "{{ $value }} control nodes are left: the loss of one more costs the majority."
          action: "Bring the missing voter back: `tidewater cluster status` names it."

      - alert: TidewaterLeaderUnreachable
        expr: tidewater_control_leader_reachable == 0
        for: 15s
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterleaderunreachable
          summary: "{{ $labels.instance }} does not reach the leader of the control plane."
          action: "If others do, look at this node's network and at its dial errors."

      - alert: TidewaterControlFault
        expr: increase(tidewater_raft_restarts_total[10m]) > 0
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatercontrolfault
          summary: "The control plane of {{ $labels.instance }} stopped on a fault and started again."
          action: >-
            Its log names the fault: most often a disk that is full or fails. The other control nodes go on.

      - alert: TidewaterControlEmpty
        expr: tidewater_control_empty == 1
        for: 2m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatercontrolempty
          summary: "The control store of {{ $labels.instance }} is empty; the node does not vote."
          action: >-
            A new node, or a disk that was lost: `tidewater cluster add ID HOST:PORT` takes it in. Until then one
            more failure may cost the majority.

      - alert: TidewaterRoomStateFull
        expr: >-
          max by (cluster) (tidewater_control_room_state_bytes / (tidewater_control_room_state_limit_bytes > 0)) >= 0.9
          or max by (cluster) (tidewater_control_full_rooms) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterroomstatefull
          summary: "Room state is at 90% of a limit or more. At the limit, new bans and settings are not stored."
          action: "Run tidewater room records, and remove keys, bans or targets that are no longer needed."

      - alert: TidewaterControlStoreLarge
        # A snapshot of the state may have 512 MiB; most clusters need a few.
        expr: tidewater_disk_store_bytes{store="control"} > 256 * 1024 * 1024
        for: 1h
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatercontrolstorelarge
          summary: "The control store of {{ $labels.instance }} has {{ $value | humanize1024 }}B."
          action: "Look for an application that creates keys, settings or revocations without end."

      - alert: TidewaterControlBackupOld
        # A restart forgets the time, and any node may have been asked. A cluster younger than two days has time.
        expr: >-
          time() - max by (cluster) (max_over_time(tidewater_control_backup_timestamp_seconds[7d])) > 2 * 86400
          and max by (cluster) (tidewater_control_backup_timestamp_seconds offset 2d) >= 0
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatercontrolbackupold
          summary: "The control plane has had no backup for more than two days."
          action: "Look at the job that runs `tidewater cluster backup`."

      - alert: TidewaterElections
        expr: changes(tidewater_raft_term[10m]) > 3
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterelections
          summary: "More than three elections in ten minutes, as {{ $labels.instance }} saw it."
          action: "Control nodes are too slow or badly connected: look at disk, CPU and loss."

      - alert: TidewaterSlowControlDisk
        expr: >-
          histogram_quantile(0.99,
            sum by (cluster, instance, le) (rate(tidewater_raft_sync_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterslowcontroldisk
          summary: "The slowest writes of {{ $labels.instance }} to its control store take {{ $value | humanizeDuration }}."
          action: "Placement waits for this disk. Give node.data a faster one."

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
            On one edge: its network or CPU. On all: the room's home, or its publisher; find the
            room with `tidewater room list --sort lag`.

      - alert: TidewaterPublishersLost
        expr: >-
          (sum by (cluster) (tidewater_origin_publishers)
            or 0 * sum by (cluster) (tidewater_origin_publishers offset 2m))
            < 0.5 * sum by (cluster) (tidewater_origin_publishers offset 2m)
          and sum by (cluster) (tidewater_origin_publishers offset 2m) >= 10
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterpublisherslost
          summary: "More than half of the publishers have gone within two minutes."
          action: "Look at the RTMP port from outside, then at what the origins refuse and why."

      - alert: TidewaterRefusing
        # Not unknown_room: that is the end of every popular stream.
        expr: sum by (cluster, role, reason) (rate(tidewater_refused_total{reason!="unknown_room"}[5m])) > 5
        for: 5m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterrefusing
          summary: "{{ $labels.role }} refuses {{ $value | humanize }} callers a second: {{ $labels.reason }}."
          action: "A limit that is too low, a key that has expired, or an attack: the reason tells."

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
            timeout: the UDP port is blocked, or the node is gone. tls: certificates do not fit.
            wrong_cluster, incompatible: a node that does not belong here.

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
          summary: "A link from {{ $labels.instance }} to region {{ $labels.region }} cannot carry its rooms."
          action: "Viewers of the least-watched rooms get no media there. `tidewater cluster links` names the link."

      - alert: TidewaterAddressChanged
        expr: tidewater_cluster_fault{subject="address"} == 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewateraddresschanged
          summary: "The name of {{ $labels.instance }} no longer resolves to the address that it advertises."
          action: "Correct the DNS record, or restart the node if its address has changed."

      - alert: TidewaterCertificateNotRenewed
        expr: tidewater_cluster_fault{subject="certificate"} == 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatercertificatenotrenewed
          summary: "{{ $labels.instance }} cannot renew its cluster certificate, or that certificate or the CA expires soon."
          action: "Run tidewater cluster status: it names the cause and the remedy."

      - alert: TidewaterCertificateExpires
        expr: tidewater_wire_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatercertificateexpires
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          action: "Run tidewater cluster status: it names why the certificate was not renewed."

      - alert: TidewaterCertificateExpiresNow
        expr: tidewater_wire_certificate_expiry_timestamp_seconds - time() < 2 * 86400
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatercertificateexpiresnow
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          action: "Without a new one the node cannot join others once its links end."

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
          action: "Replace it now: after that, no node can connect to another."

      - alert: TidewaterAcmeFailing
        expr: tidewater_cluster_fault{subject="acme"} == 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewateracmefailing
          summary: "{{ $labels.instance }} cannot obtain or renew its public certificate."
          action: "Run tidewater doctor on the node; check the DNS records and that port 80 is open."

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
          action: "Repair its renewal; tidewater doctor names the cause. The node reloads a new certificate automatically."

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
          action: "Repair its renewal now: players, encoders and API clients reject an expired certificate."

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
          summary: "The application's back-end does not answer {{ $labels.event }}."
          action: "Look at the back-end. With on_publish pushes are refused, unless hooks.on_failure allows them."

      - alert: TidewaterNoticesDropped
        expr: sum by (cluster, instance, reason) (increase(tidewater_hooks_dropped_total[15m])) > 0
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaternoticesdropped
          summary: "{{ $labels.instance }} has given up notices to the application's back-end: {{ $labels.reason }}."
          action: "Look at the answers of the back-end, then compare its rooms with `tidewater room list`."

      - alert: TidewaterIssuerKeysOld
        expr: tidewater_issuer_up == 0
        for: 1h
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterissuerkeysold
          summary: "{{ $labels.instance }} has not been able to read the keys of the issuer of tokens for an hour."
          action: "The former keys hold, and tokens with new ones are refused: look at auth.jwks or auth.jwks_url."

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
          summary: "The event store {{ with $labels.instance }}on {{ . }} {{ end }}cannot be written; gifts are refused."
          action: >-
            Without an instance the node that keeps the store is down. Else its log says why, once: a full disk, a
            locked file, a database that is away. It comes back by itself when the cause is gone.

      - alert: TidewaterEventsDropped
        expr: sum by (cluster, instance, reason) (increase(tidewater_events_dropped_total[15m])) > 0
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatereventsdropped
          summary: "{{ $labels.instance }} has given up events: {{ $labels.reason }}. Gifts are not among them."
          action: "Look at the event store: it is away, or too slow."

      - alert: TidewaterOutboxStuck
        # A busy node rarely has an empty outbox, but it keeps a small one.
        expr: >-
          min_over_time(tidewater_events_outbox_bytes[30m]) > 1024 * 1024
          or increase(tidewater_events_outbox_overflow_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewateroutboxstuck
          summary: "Moderation and audit events pile up on {{ $labels.instance }}, or do not fit into its outbox."
          action: "Restore the event store, and check the disk of node.data."

      - alert: TidewaterLedgerBackupOld
        expr: >-
          time() - tidewater_events_backup_timestamp_seconds > 2 * 86400
          and tidewater_events_backup_timestamp_seconds offset 2d >= 0
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterledgerbackupold
          summary: "The gifts on {{ $labels.instance }} have had no backup for more than two days."
          action: "Look at the job that runs `tidewater events backup` on this machine."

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
          summary: "{{ $labels.instance }} is full: new viewers or members wait or are refused."
          action: "Add an edge, or send viewers to others."

      - alert: TidewaterEdgeBusy
        expr: >-
          tidewater_edge_connections / tidewater_edge_connections_limit > 0.75
          or tidewater_room_pressure >= 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewateredgebusy
          summary: "{{ $labels.instance }} is close to its limit of connections, CPU or memory."
          action: "Add an edge before the next popular stream."

      - alert: TidewaterEdgeErrors
        # Without 503, which busy and draining edges answer on purpose.
        expr: sum by (cluster, instance, kind) (rate(tidewater_edge_http_errors_total{status="500"}[2m])) > 0.5
        for: 1m
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewateredgeerrors
          summary: "{{ $labels.instance }} fails {{ $value | humanize }} requests a second: {{ $labels.kind }}."
          action: >-
            Players stall at these requests. The error lines of its log name the room and the reason.

      - alert: TidewaterEdgeError
        expr: sum by (cluster, instance, kind) (increase(tidewater_edge_http_errors_total{status="500"}[10m])) > 0
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewateredgeerror
          summary: "{{ $labels.instance }} has answered requests with 500: {{ $labels.kind }}."
          action: "Report the error line of its log: no stream should cause this."

      - alert: TidewaterMediaMissing
        expr: >-
          sum by (cluster, instance) (rate(tidewater_edge_http_errors_total{kind=~"segment|part",status="503"}[5m])) > 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatermediamissing
          summary: "{{ $labels.instance }} lacks media that its playlists name: {{ $value | humanize }} requests a second."
          action: "Check packet loss between this edge and the rooms' homes, and the homes' CPU."

  - name: tidewater-transcoding
    rules:
      - alert: TidewaterTranscodingFailing
        expr: rate(tidewater_transcode_failures_total[3m]) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewatertranscodingfailing
          summary: "Rooms at home on {{ $labels.instance }} lack renditions."
          action: "Add transcoders, or correct the cause that the log names."

  - name: tidewater-recording
    rules:
      - alert: TidewaterRecordingStoreFailing
        expr: rate(tidewater_record_upload_errors_total[2m]) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterrecordingstorefailing
          summary: "{{ $labels.instance }} cannot write recordings to the store."
          action: "Restore the store, its keys or its space before the spool is full."

      - alert: TidewaterExportFailing
        expr: tidewater_export_failing == 1
        for: 30m
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterexportfailing
          summary: "{{ $labels.instance }} cannot {{ $labels.task }} events in {{ $labels.sink }}."
          action: "Correct the cause that its log names; the export catches up."

      - alert: TidewaterRecordingSpaceLow
        expr: predict_linear(tidewater_record_spool_free_bytes[10m], 1800) < 1e6
        for: 5m
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterrecordingspacelow
          summary: "{{ $labels.instance }} has no space for recordings within half an hour."
          action: "Restore the store, free the disk of node.data, or raise record.spool."

      - alert: TidewaterRecordingLost
        expr: increase(tidewater_record_lost_segments_total[10m]) > 0
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterrecordinglost
          summary: "{{ $labels.instance }} has failed to record segments."
          action: "Make room for the spool, or repair the link to the rooms' homes."

      - alert: TidewaterRoomNotRecorded
        expr: tidewater_record_unrecorded_rooms > 0
        for: 1m
        labels: { severity: page }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterroomnotrecorded
          summary: "{{ $labels.instance }} has live rooms that should be recorded and are not."
          action: "Start an edge with record.recorder, or restore its access to the store."

      - alert: TidewaterRecordingSweepFailed
        expr: increase(tidewater_record_sweep_errors_total[1h]) > 0
        labels: { severity: ticket }
        annotations:
          runbook_url: https://example.org/tidewater/docs/runbook.md#tidewaterrecordingsweepfailed
          summary: "{{ $labels.instance }} has failed to delete expired recordings or to archive chat."
          action: "Correct the cause that its log names; the next sweep catches up."
