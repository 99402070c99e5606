# `promtool test rules deploy/monitoring/alerts_test.yml`
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - { series: 'orb_raft_leader_known{instance="a"}', values: "1x5 0x10" }
      - { series: 'orb_raft_leader_known{instance="b"}', values: "1x7 0x10" }
      - { series: 'orb_node_up{node="n1"}', values: "1x5 0x10" }
      - { series: 'orb_node_up{node="n2"}', values: "1x15" }
      - { series: 'orb_service_desired_replicas{environment="prod",app="shop",service="web"}', values: "3x20" }
      - { series: 'orb_service_ready_replicas{environment="prod",app="shop",service="web"}', values: "3x5 2x15" }
      - { series: 'orb_service_requests_total{environment="prod",app="shop",service="web",revision="1"}', values: "0+60x20" }
      - { series: 'orb_service_errors_total{environment="prod",app="shop",service="web",revision="1"}', values: "0+6x20" }
    alert_rule_test:
      - alertname: OrbNoLeader
        eval_time: 7m
      - alertname: OrbNoLeader
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: The cluster has no leader
              description: Tasks keep running, but nothing can be changed, and tasks of lost nodes are not replaced. See `orbctl status`. If that names a leader, Prometheus reaches no server that knows it.
      - alertname: OrbNodeDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, node: n1 }
            exp_annotations:
              summary: The node n1 does not answer
              description: Its tasks are replaced on other nodes, unless they have local data or evictions are paused. See `orbctl describe n1`.
      - alertname: OrbServiceNotReady
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, environment: prod, app: shop, service: web }
            exp_annotations:
              summary: shop.web in prod has too few ready replicas
              description: See `orbctl -e prod describe shop.web`.
      - alertname: OrbServiceFailing
        eval_time: 12m
        exp_alerts: &web_fails
          - exp_labels: { severity: warning, environment: prod, app: shop, service: web }
            exp_annotations:
              summary: shop.web in prod fails more than 5 % of its requests
              description: See `orbctl -e prod logs shop.web`. Errors of revision 0 mean that no replica was ready or accepted connections.

  - interval: 1m
    input_series:
      - { series: 'orb_node_disk_inodes_used_ratio{node="n1",path="/data"}', values: "1x10" }
      - { series: 'orb_node_disk_inodes_used_ratio{node="n1",path="/"}', values: "0x10" }
    alert_rule_test:
      - alertname: OrbNodeInodesFull
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: warning, node: n1, path: /data }
            exp_annotations:
              summary: n1 has less than 10 % of its inodes free at /data
              description: Without inodes no file can be created, although there is free space. See `orbctl top nodes`.

  # `web` hangs. `api` is busy, `db` has only TCP connections, and `chat` has idle WebSockets.
  - interval: 1m
    input_series:
      - { series: 'orb_service_requests_total{service="web"}', values: "0+60x4 240x15" }
      - { series: 'orb_service_open_requests{service="web"}', values: "0x4 60+60x15" }
      - { series: 'orb_service_requests_total{service="api"}', values: "0+60x20" }
      - { series: 'orb_service_open_requests{service="api"}', values: "0+60x20" }
      - { series: 'orb_service_requests_total{service="db"}', values: "0x20" }
      - { series: 'orb_service_open_requests{service="db"}', values: "0+60x20" }
      - { series: 'orb_service_requests_total{service="chat"}', values: "5x20" }
      - { series: 'orb_service_open_requests{service="chat"}', values: "50x20" }
    promql_expr_test:
      - expr: count by (service) (ALERTS{alertname="OrbServiceHangs",alertstate="firing"})
        eval_time: 13m
        exp_samples:
          - { labels: '{service="web"}', value: 1 }

  # Clients still ask a service that was scaled to zero.
  - interval: 1m
    input_series:
      - { series: 'orb_service_desired_replicas{environment="prod",app="shop",service="web"}', values: "0x20" }
      - { series: 'orb_service_requests_total{environment="prod",app="shop",service="web",revision="0"}', values: "0+60x20" }
      - { series: 'orb_service_errors_total{environment="prod",app="shop",service="web",revision="0"}', values: "0+60x20" }
    alert_rule_test:
      - alertname: OrbServiceFailing
        eval_time: 12m

  # The only node that suits a global service is drained. Nobody has scaled it to zero.
  - interval: 1m
    input_series:
      - { series: 'orb_service_desired_replicas{environment="prod",app="shop",service="web"}', values: "0x20" }
      - { series: 'orb_service_global{environment="prod",app="shop",service="web"}', values: "1x20" }
      - { series: 'orb_service_requests_total{environment="prod",app="shop",service="web",revision="0"}', values: "0+60x20" }
      - { series: 'orb_service_errors_total{environment="prod",app="shop",service="web",revision="0"}', values: "0+60x20" }
    alert_rule_test:
      - alertname: OrbServiceFailing
        eval_time: 12m
        exp_alerts: *web_fails

  # `cache` has ended for good, `web` only for three minutes. `report` runs every five minutes;
  # its samples lie between the ends of the range, as in real use.
  - interval: 61s
    input_series:
      - { series: 'orb_service_stopped{environment="prod",app="shop",service="cache"}', values: "1x20" }
      - { series: 'orb_service_stopped{environment="prod",app="shop",service="web"}', values: "0x3 1x2 0x13" }
      - { series: 'orb_replica_restarts_total{environment="prod",app="shop",service="report",replica="1"}', values: "9x2 10x4 11x4 12x4 13x4" }
    alert_rule_test:
      - alertname: OrbServiceStopped
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, environment: prod, app: shop, service: cache }
            exp_annotations:
              summary: shop.cache in prod has stopped and is not started again
              description: A replica has ended with exit code 0, or no node suits the service. See `orbctl -e prod status`.
      - alertname: OrbReplicaRestarts
        eval_time: 21m

  # The lag of `mail` is unknown for good, that of `web` only for three minutes.
  - interval: 1m
    input_series:
      - { series: 'orb_service_lag_unknown{environment="prod",app="shop",service="mail"}', values: "1x10" }
      - { series: 'orb_service_lag_unknown{environment="prod",app="shop",service="web"}', values: "0x3 1x2 0x3" }
    alert_rule_test:
      - alertname: OrbServiceLagUnknown
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, environment: prod, app: shop, service: mail }
            exp_annotations:
              summary: The lag of shop.mail in prod cannot be measured
              description: Autoscaling does not follow the queue. See `orbctl -e prod describe shop.mail`.

  # s3 hangs or is cut off: only the leader notices. s2 keeps its connection, and s3 hears itself.
  - interval: 1m
    input_series:
      - { series: 'orb_raft_is_leader{instance="s1"}', values: "1x10" }
      - { series: 'orb_raft_is_leader{instance="s2"}', values: "0x10" }
      - { series: 'orb_raft_is_leader{instance="s3"}', values: "0x10" }
      - { series: 'orb_raft_member_up{instance="s1",member="s2"}', values: "1x10" }
      - { series: 'orb_raft_member_up{instance="s1",member="s3"}', values: "0x10" }
      - { series: 'orb_raft_member_up{instance="s2",member="s3"}', values: "1x10" }
      - { series: 'orb_raft_member_up{instance="s3",member="s2"}', values: "0x10" }
      - { series: 'orb_raft_member_up{instance="s3",member="s3"}', values: "1x10" }
    alert_rule_test:
      - alertname: OrbServerDown
        eval_time: 5m
        exp_alerts: &s3_is_down
          - exp_labels: { severity: warning, member: s3 }
            exp_annotations:
              summary: The server s3 does not answer
              description: The cluster works as long as a majority of the servers runs. See `orbctl server list`.

  # s2 and s3 follow s1, but s3 does not reach s2. s4 is cut off, and s5 is down.
  - interval: 1m
    input_series:
      - { series: 'orb_raft_is_leader{instance="s1"}', values: "1x10" }
      - { series: 'orb_raft_leader_known{instance="s1"}', values: "1x10" }
      - { series: 'orb_raft_leader_known{instance="s3"}', values: "1x10" }
      - { series: 'orb_raft_leader_known{instance="s4"}', values: "0x10" }
      - { series: 'orb_raft_member_up{instance="s1",member="s2"}', values: "1x10" }
      - { series: 'orb_raft_member_up{instance="s1",member="s3"}', values: "1x10" }
      - { series: 'orb_raft_member_up{instance="s1",member="s5"}', values: "0x10" }
      - { series: 'orb_raft_member_up{instance="s3",member="s2"}', values: "0x10" }
      - { series: 'orb_raft_member_up{instance="s3",member="s5"}', values: "0x10" }
      - { series: 'orb_raft_member_up{instance="s4",member="s3"}', values: "0x10" }
    alert_rule_test:
      - alertname: OrbServersApart
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: warning, member: s2 }
            exp_annotations:
              summary: A follower does not reach the server s2
              description: The next election can fail. Check the firewalls between the servers. `orbctl status` names both.

  # Without a leader, a server is down if nobody hears it.
  - interval: 1m
    input_series:
      - { series: 'orb_raft_is_leader{instance="s1"}', values: "0x10" }
      - { series: 'orb_raft_member_up{instance="s1",member="s1"}', values: "1x10" }
      - { series: 'orb_raft_member_up{instance="s1",member="s3"}', values: "0x10" }
    alert_rule_test:
      - alertname: OrbServerDown
        eval_time: 5m
        exp_alerts: *s3_is_down

  # s2 gets its vote after a while, and s3 never.
  - interval: 1m
    input_series:
      - { series: 'orb_raft_member_votes{instance="s1",member="s2"}', values: "0x20 1x20" }
      - { series: 'orb_raft_member_votes{instance="s1",member="s3"}', values: "0x40" }
    alert_rule_test:
      - alertname: OrbServerWithoutVote
        eval_time: 31m
        exp_alerts:
          - exp_labels: { severity: warning, member: s3 }
            exp_annotations:
              summary: The server s3 has no vote
              description: It does not count for the majority, so fewer servers may fail. See `orbctl status`, and repeat `orbctl server add`.

  # Only a follower is scraped, until the leader is too.
  - interval: 1m
    input_series:
      - { series: 'orb_raft_leader_known{instance="s1"}', values: "1x15" }
      - { series: 'orb_raft_is_leader{instance="s1"}', values: "0x15" }
      - { series: 'orb_raft_is_leader{instance="s2"}', values: "_x10 1x5" }
    alert_rule_test:
      - alertname: OrbLeaderNotScraped
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: Prometheus does not scrape the leader
              description: Alerts about nodes and services cannot fire. Set `metrics-listen` on all servers, and check the firewall. `orbctl status` names the leader.
      - alertname: OrbLeaderNotScraped
        eval_time: 12m

  # n2 is down altogether. On n3, one client has seemed to be in a redirect loop for a moment.
  - interval: 1m
    input_series:
      - { series: 'orb_node_up{node="n1"}', values: "1x15" }
      - { series: 'orb_node_up{node="n2"}', values: "0x15" }
      - { series: 'orb_node_up{node="n3"}', values: "1x15" }
      - { series: 'orb_node_proxy_problems{node="n1"}', values: "1x15" }
      - { series: 'orb_node_proxy_problems{node="n2"}', values: "1x15" }
      - { series: 'orb_node_proxy_problems{node="n3"}', values: "1x10 0x4" }
    alert_rule_test:
      - alertname: OrbNodeProxyFailing
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, node: n1 }
            exp_annotations:
              summary: The proxy of the node n1 has a problem
              description: Ports or host names of services may not answer there, or its firewall may leave ports open. `orbctl status` names the cause.

  # All replicas count as ready in these cases. n2 is down altogether, which has its own alert.
  - interval: 1m
    input_series:
      - { series: 'orb_node_up{node="n1"}', values: "1x10" }
      - { series: 'orb_node_runtime_up{node="n1"}', values: "0x10" }
      - { series: 'orb_node_up{node="n2"}', values: "0x10" }
      - { series: 'orb_node_runtime_up{node="n2"}', values: "0x10" }
      - { series: orb_failing_decisions, values: "1x10" }
      - { series: 'orb_app_release_failed{environment="prod",app="shop"}', values: "1x10" }
      - { series: 'orb_app_release_failed{environment="prod",app="blog"}', values: "0x70" }
      - { series: 'orb_app_rollback_timestamp_seconds{environment="prod",app="blog"}', values: "_ 60x70" }
    alert_rule_test:
      - alertname: OrbNodeEngineDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, node: n1 }
            exp_annotations:
              summary: The engine of the node n1 does not answer
              description: No task can start there, and its replicas may count as ready although they have ended. See `orbctl status`.
      - alertname: OrbDecisionsFailing
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: Decisions of the leader fail with an internal error
              description: Releases may not continue, and tasks may not be replaced. See `orbctl status`.
      - alertname: OrbReleaseFailed
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, environment: prod, app: shop }
            exp_annotations:
              summary: The release of shop in prod has failed
              description: It was not rolled back. See `orbctl -e prod rollout status shop`.
      - alertname: OrbReleaseRolledBack
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, environment: prod, app: blog }
            exp_annotations:
              summary: A release of blog in prod has failed and is rolled back
              description: See `orbctl -e prod rollout history blog`.
      - alertname: OrbReleaseRolledBack
        eval_time: 65m

  # Another server becomes the leader: the alerts stay, and none comes twice.
  - interval: 1m
    input_series:
      - { series: 'orb_brake_engaged{server="s1"}', values: "1x5 stale" }
      - { series: 'orb_brake_engaged{server="s2"}', values: "_x6 1x6" }
      - { series: 'orb_replica_restarts_total{server="s1",environment="prod",app="shop",service="web",replica="1"}', values: "0+1x5 stale" }
      - { series: 'orb_replica_restarts_total{server="s2",environment="prod",app="shop",service="web",replica="1"}', values: "_x6 6+1x6" }
    alert_rule_test:
      - alertname: OrbEvictionsPaused
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: More than half of the nodes are unreachable
              description: Evictions are paused until some of them return. See `orbctl status`.
      - alertname: OrbReplicaRestarts
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, environment: prod, app: shop, service: web, replica: "1" }
            exp_annotations:
              summary: shop.web/1 in prod restarts repeatedly
              description: See `orbctl -e prod describe shop.web/1`.

  # The servers have started with empty data folders: they know no node or service that could fail.
  - interval: 1m
    input_series:
      - { series: 'orb_foreign_nodes{server="s1"}', values: "0x4 3x10" }
    alert_rule_test:
      - alertname: OrbForeignNodes
        eval_time: 4m
      - alertname: OrbForeignNodes
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: Nodes belong to another cluster
              description: The servers may have lost their data. Tasks on these nodes keep running, but are neither restarted nor monitored. See `orbctl status`.

  # One host gets its certificate with a retry; the other one never does.
  - interval: 1m
    input_series:
      - { series: 'orb_certificate_missing{server="s1",host="late.example.com"}', values: "1x8 stale" }
      - { series: 'orb_certificate_missing{server="s1",host="shop.example.com"}', values: "1x20" }
    alert_rule_test:
      - alertname: OrbCertificateMissing
        eval_time: 8m
      - alertname: OrbCertificateMissing
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: warning, host: shop.example.com }
            exp_annotations:
              summary: shop.example.com has no fitting certificate
              description: Clients get no HTTPS there, or a certificate that they refuse. `orbctl status` names the cause.

  # The old leader is gone before the new one is scraped, or has the measurements of its nodes.
  - interval: 1m
    input_series:
      - { series: 'orb_node_disk_size_bytes{server="s1",node="n1",path="/"}', values: "100x7 stale" }
      - { series: 'orb_node_disk_free_bytes{server="s1",node="n1",path="/"}', values: "1x7 stale" }
      - { series: 'orb_node_disk_size_bytes{server="s2",node="n1",path="/"}', values: "_x9 100x9" }
      - { series: 'orb_node_disk_free_bytes{server="s2",node="n1",path="/"}', values: "_x9 1x2 50x6" }
    alert_rule_test:
      - alertname: OrbNodeDiskFull
        eval_time: 8m
        exp_alerts: &n1_is_full
          - exp_labels: { severity: warning, node: n1, path: / }
            exp_annotations:
              summary: n1 has less than 10 % free at /
              description: On a full disk, tasks fail and images cannot be loaded. See `orbctl top nodes`.
      - alertname: OrbNodeDiskFull
        eval_time: 10m
        exp_alerts: *n1_is_full
      - alertname: OrbNodeDiskFull
        eval_time: 15m

  - name: a lasting problem of a node that is up
    interval: 1m
    input_series:
      - { series: 'orb_node_up{node="n1"}', values: "1x15" }
      - { series: 'orb_node_up{node="n2"}', values: "0x15" }
      - { series: 'orb_node_up{node="n3"}', values: "1x15" }
      - { series: 'orb_node_problem{node="n1"}', values: "1x15" }
      - { series: 'orb_node_problem{node="n2"}', values: "1x15" }
      - { series: 'orb_node_problem{node="n3"}', values: "1x5 0x9" }
    alert_rule_test:
      - alertname: OrbNodeProblem
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, node: n1 }
            exp_annotations:
              summary: The node n1 reports a problem
              description: A disk of volumes may be read-only, for example. `orbctl status` names the cause.

  # A healthy cluster hides nothing of another one with the same names.
  - interval: 1m
    input_series:
      - { series: 'orb_raft_leader_known{cluster="a"}', values: "1x10" }
      - { series: 'orb_raft_leader_known{cluster="b"}', values: "1x10" }
      - { series: 'orb_raft_leader_known{cluster="c"}', values: "0x10" }
      - { series: 'orb_node_up{cluster="a",node="n1"}', values: "1x10" }
      - { series: 'orb_node_up{cluster="b",node="n1"}', values: "0x10" }
      - { series: 'orb_service_desired_replicas{cluster="a",environment="prod",app="shop",service="web"}', values: "3x10" }
      - { series: 'orb_service_desired_replicas{cluster="b",environment="prod",app="shop",service="web"}', values: "3x10" }
      - { series: 'orb_service_ready_replicas{cluster="a",environment="prod",app="shop",service="web"}', values: "3x10" }
      - { series: 'orb_service_ready_replicas{cluster="b",environment="prod",app="shop",service="web"}', values: "0x10" }
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertname!="OrbLeaderNotScraped",alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="OrbNoLeader",cluster="c"}', value: 1 }
          - { labels: '{alertname="OrbNodeDown",cluster="b"}', value: 1 }
          - { labels: '{alertname="OrbServiceNotReady",cluster="b"}', value: 1 }
