# For a Prometheus that sends to Steersman's Alertmanager, beside the rules in monitoring/prometheus/rules.
groups:
  - name: notifications
    rules:
      # A host that is both a member and a node gets one message, the node's. The member's alert may start earlier and end
      # later, so the node's alert cannot inhibit it. This one starts at once, and lasts a minute longer.
      # A member's alert that has been sent is not inhibited, because the message about its end would be lost.
      - alert: SteersmanHostInhibitor
        expr: |
          group by (member) (
            label_join(min_over_time(kube_node_status_condition{condition="Ready", status="true"}[1m]) == 0, "member", "", "node")
          )
          and on (member) last_over_time(steersman_raft_member_reachable[5m])
          unless on (member) (
            ALERTS{alertname="SteersmanMemberDown", alertstate="firing"}
            unless on (member) ALERTS{alertname="SteersmanHostInhibitor"}
          )
        labels: {severity: none}
        annotations:
          summary: "The node's alert stands for the member {{ $labels.member }} on the same host"
          description: This alert only inhibits another one. Route it to no receiver.
