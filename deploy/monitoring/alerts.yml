# Example alerts for Prometheus 2.42 or newer. Each description names a command with details.
# Most metrics come from the leader. When another server takes over, `max by` keeps the labels of an
# alert, and `keep_firing_for` keeps it firing until that server is scraped.
# Several clusters need different values of the label `cluster`, or a healthy one hides the alerts
# of another: see docs/metrics.md.
groups:
  - name: orb
    rules:
      - alert: OrbNoLeader
        expr: max by (cluster) (orb_raft_leader_known) == 0 or absent(orb_raft_leader_known)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The cluster has no leader
          description: Tasks keep running, but nothing can be changed, and tasks of lost nodes are not replaced. See `orbctl status`. If that names a leader, Prometheus reaches no server that knows it.

      # Only the leader reports nodes and services.
      - alert: OrbLeaderNotScraped
        expr: max by (cluster) (orb_raft_leader_known) == 1 unless max by (cluster) (orb_raft_is_leader) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Prometheus does not scrape the leader
          description: Alerts about nodes and services cannot fire. Set `metrics-listen` on all servers, and check the firewall. `orbctl status` names the leader.

      # The leader decides, if there is one: a server that is cut off still hears itself, and
      # followers keep their connection to one that hangs.
      - alert: OrbServerDown
        expr: >-
          max by (cluster, member) (orb_raft_member_up and ignoring (member) orb_raft_is_leader == 1) == 0
          or max by (cluster, member) (orb_raft_member_up) == 0
        for: 2m
        keep_firing_for: 2m
        labels: { severity: warning }
        annotations:
          summary: The server {{ $labels.member }} does not answer
          description: The cluster works as long as a majority of the servers runs. See `orbctl server list`.

      - alert: OrbServerWithoutVote
        expr: max by (cluster, member) (orb_raft_member_votes) == 0
        for: 30m
        keep_firing_for: 2m
        labels: { severity: warning }
        annotations:
          summary: The server {{ $labels.member }} has no vote
          description: It does not count for the majority, so fewer servers may fail. See `orbctl status`, and repeat `orbctl server add`.

      # Followers only talk to each other in an election.
      - alert: OrbServersApart
        expr: >-
          min by (cluster, member) (orb_raft_member_up and ignoring (member) orb_raft_leader_known == 1) == 0
          and max by (cluster, member) (orb_raft_member_up and ignoring (member) orb_raft_is_leader == 1) == 1
        for: 5m
        keep_firing_for: 2m
        labels: { severity: warning }
        annotations:
          summary: A follower does not reach the server {{ $labels.member }}
          description: The next election can fail. Check the firewalls between the servers. `orbctl status` names both.

      - alert: OrbNodeDown
        expr: max by (cluster, node) (orb_node_up) == 0
        for: 1m
        keep_firing_for: 2m
        labels: { severity: warning }
        annotations:
          summary: The node {{ $labels.node }} does not answer
          description: Its tasks are replaced on other nodes, unless they have local data or evictions are paused. See `orbctl describe {{ $labels.node }}`.

      # Servers that have lost their data know no nodes and services, so no other alert fires.
      - alert: OrbForeignNodes
        expr: max by (cluster) (orb_foreign_nodes) > 0
        for: 2m
        keep_firing_for: 2m
        labels: { severity: critical }
        annotations:
          summary: Nodes belong to another cluster
          description: The servers may have lost their data. Tasks on these nodes keep running, but are neither restarted nor monitored. See `orbctl status`.

      - alert: OrbNodeEngineDown
        expr: max by (cluster, node) (orb_node_runtime_up) == 0 and max by (cluster, node) (orb_node_up) == 1
        for: 2m
        keep_firing_for: 2m
        labels: { severity: warning }
        annotations:
          summary: The engine of the node {{ $labels.node }} does not answer
          description: No task can start there, and its replicas may count as ready although they have ended. See `orbctl status`.

      # Requests that reach no proxy are not counted, and all replicas may be ready.
      - alert: OrbNodeProxyFailing
        expr: max by (cluster, node) (orb_node_proxy_problems) > 0 and max by (cluster, node) (orb_node_up) == 1
        for: 12m  # five requests of any client can count as a redirect loop for ten minutes
        keep_firing_for: 2m
        labels: { severity: warning }
        annotations:
          summary: The proxy of the node {{ $labels.node }} has a problem
          description: Ports or host names of services may not answer there, or its firewall may leave ports open. `orbctl status` names the cause.

      - alert: OrbNodeProblem
        expr: max by (cluster, node) (orb_node_problem) > 0 and max by (cluster, node) (orb_node_up) == 1
        for: 10m
        keep_firing_for: 2m
        labels: { severity: warning }
        annotations:
          summary: The node {{ $labels.node }} reports a problem
          description: A disk of volumes may be read-only, for example. `orbctl status` names the cause.

      - alert: OrbDecisionsFailing
        expr: max by (cluster) (orb_failing_decisions) > 0
        for: 5m
        keep_firing_for: 2m
        labels: { severity: warning }
        annotations:
          summary: Decisions of the leader fail with an internal error
          description: Releases may not continue, and tasks may not be replaced. See `orbctl status`.

      - alert: OrbEvictionsPaused
        expr: max by (cluster) (orb_brake_engaged) == 1
        for: 1m
        keep_firing_for: 2m
        labels: { severity: critical }
        annotations:
          summary: More than half of the nodes are unreachable
          description: Evictions are paused until some of them return. See `orbctl status`.

      - alert: OrbServiceNotReady
        expr: >-
          max by (cluster, environment, app, service) (orb_service_ready_replicas)
          < max by (cluster, environment, app, service) (orb_service_desired_replicas)
        for: 5m
        keep_firing_for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.app }}.{{ $labels.service }} in {{ $labels.environment }} has too few ready replicas"
          description: See `orbctl -e {{ $labels.environment }} describe {{ $labels.app }}.{{ $labels.service }}`.

      # Such a service has as many ready or completed replicas as it desires.
      - alert: OrbServiceStopped
        expr: max by (cluster, environment, app, service) (orb_service_stopped) == 1
        for: 5m
        keep_firing_for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.app }}.{{ $labels.service }} in {{ $labels.environment }} has stopped and is not started again"
          description: A replica has ended with exit code 0, or no node suits the service. See `orbctl -e {{ $labels.environment }} status`.

      # Not for a service that is scaled to zero. A global one without a node also desires none.
      - alert: OrbServiceFailing
        expr: >-
          sum by (cluster, environment, app, service) (rate(orb_service_errors_total[5m]))
          > 0.05 * sum by (cluster, environment, app, service) (rate(orb_service_requests_total[5m]))
          unless (
            max by (cluster, environment, app, service) (orb_service_desired_replicas) == 0
            unless max by (cluster, environment, app, service) (orb_service_global) == 1
          )
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.app }}.{{ $labels.service }} in {{ $labels.environment }} fails more than 5 % of its requests"
          description: See `orbctl -e {{ $labels.environment }} logs {{ $labels.app }}.{{ $labels.service }}`. Errors of revision 0 mean that no replica was ready or accepted connections.

      # A request only counts when it ends. A service that has never ended one may not speak HTTP.
      - alert: OrbServiceHangs
        expr: >-
          sum by (cluster, environment, app, service) (delta(orb_service_open_requests[5m])) >= 10
          and sum by (cluster, environment, app, service) (rate(orb_service_requests_total[5m])) == 0
          and sum by (cluster, environment, app, service) (max_over_time(orb_service_requests_total[1h])) > 0
        for: 2m
        keep_firing_for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.app }}.{{ $labels.service }} in {{ $labels.environment }} gets requests, but has ended none for five minutes"
          description: It may wait for a lock or another service. See `orbctl -e {{ $labels.environment }} logs {{ $labels.app }}.{{ $labels.service }}`.

      - alert: OrbServiceLagUnknown
        expr: max by (cluster, environment, app, service) (orb_service_lag_unknown) == 1
        for: 5m
        keep_firing_for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The lag of {{ $labels.app }}.{{ $labels.service }} in {{ $labels.environment }} cannot be measured"
          description: Autoscaling does not follow the queue. See `orbctl -e {{ $labels.environment }} describe {{ $labels.app }}.{{ $labels.service }}`.

      - alert: OrbReleaseFailed
        expr: max by (cluster, environment, app) (orb_app_release_failed) == 1
        for: 1m
        keep_firing_for: 2m
        labels: { severity: warning }
        annotations:
          summary: The release of {{ $labels.app }} in {{ $labels.environment }} has failed
          description: It was not rolled back. See `orbctl -e {{ $labels.environment }} rollout status {{ $labels.app }}`.

      # It ends after an hour, because the good version runs again.
      - alert: OrbReleaseRolledBack
        expr: time() - max by (cluster, environment, app) (orb_app_rollback_timestamp_seconds) < 3600
        keep_firing_for: 2m
        labels: { severity: warning }
        annotations:
          summary: A release of {{ $labels.app }} in {{ $labels.environment }} has failed and is rolled back
          description: See `orbctl -e {{ $labels.environment }} rollout history {{ $labels.app }}`.

      # `increase` extrapolates: the three runs of a task with a period of 5 minutes give more than 3.
      - alert: OrbReplicaRestarts
        expr: max by (cluster, environment, app, service, replica) (increase(orb_replica_restarts_total[15m])) > 3.5
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.app }}.{{ $labels.service }}/{{ $labels.replica }} in {{ $labels.environment }} restarts repeatedly"
          description: See `orbctl -e {{ $labels.environment }} describe {{ $labels.app }}.{{ $labels.service }}/{{ $labels.replica }}`.

      - alert: OrbNodeDiskFull
        expr: max by (cluster, node, path) (orb_node_disk_free_bytes / orb_node_disk_size_bytes) < 0.1
        for: 5m
        keep_firing_for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} has less than 10 % free at {{ $labels.path }}"
          description: On a full disk, tasks fail and images cannot be loaded. See `orbctl top nodes`.

      - alert: OrbNodeInodesFull
        expr: max by (cluster, node, path) (orb_node_disk_inodes_used_ratio) > 0.9
        for: 5m
        keep_firing_for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} has less than 10 % of its inodes free at {{ $labels.path }}"
          description: Without inodes no file can be created, although there is free space. See `orbctl top nodes`.

      - alert: OrbServerDiskFull
        expr: orb_server_disk_free_bytes < 0.1 * orb_server_disk_size_bytes or orb_raft_disk_full == 1
        for: 5m
        keep_firing_for: 2m
        labels: { severity: critical }
        annotations:
          summary: The disk of the server {{ or $labels.server $labels.instance }} is nearly full
          description: A server with a full disk cannot store changes. Free some space for its data folder.

      - alert: OrbCertificateExpires
        expr: max by (cluster, kind, name) (orb_certificate_renewal_due) == 1
        keep_firing_for: 2m
        labels: { severity: warning }
        annotations:
          summary: The certificate of {{ $labels.kind }} {{ $labels.name }} expires soon
          description: Connections with it fail after that. `orbctl status` names the remedy.

      - alert: OrbCertificateMissing
        expr: max by (cluster, host) (orb_certificate_missing) == 1
        for: 15m
        keep_firing_for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.host }} has no fitting certificate"
          description: Clients get no HTTPS there, or a certificate that they refuse. `orbctl status` names the cause.

      - alert: OrbSeriesOmitted
        expr: orb_exposition_omitted_series > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The server {{ or $labels.server $labels.instance }} omits metrics
          description: The cluster has more series than one answer may contain. Those of tasks are omitted first.
