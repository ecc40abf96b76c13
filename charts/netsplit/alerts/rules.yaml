# The same rules on one machine and on Kubernetes. A fault that is made on purpose fires them, too.
groups:
  - name: netsplit
    rules:
      - alert: NetsplitChainStalled
        expr: |
          time() - (netsplit_testnet_last_block_timestamp_seconds > 0)
            > 3 * netsplit_testnet_block_time_seconds + 30
        labels: {severity: warning}
        annotations:
          summary: "No node of testnet {{ $labels.testnet }} has finalized a block for {{ $value | humanizeDuration }}."
      - alert: NetsplitFork
        expr: netsplit_testnet_forks_total > 0
        labels: {severity: critical}
        annotations:
          summary: "Nodes of testnet {{ $labels.testnet }} have finalized different blocks at one height."
      - alert: NetsplitNodeDown
        expr: netsplit_node_up == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of testnet {{ $labels.testnet }} is down, paused or silent."
      - alert: NetsplitPeersLost
        # One node that is down does not fire it for all others.
        expr: netsplit_node_peers < netsplit_node_wanted_peers / 2 and netsplit_node_up == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of testnet {{ $labels.testnet }} has lost more than half of its peers."
      - alert: NetsplitLinkOff
        # One alert a testnet: a busy machine delays all N * N links.
        expr: count by (namespace, testnet) (netsplit_link_off_ratio > 0)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Links of testnet {{ $labels.testnet }} are not as configured: see `netsplit links`."
      - alert: NetsplitDiskNearlyFull
        expr: netsplit_storage_disk_available_bytes / netsplit_storage_disk_size_bytes < 0.1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.node }} of testnet {{ $labels.testnet }} has {{ $value | humanizePercentage }} left."
