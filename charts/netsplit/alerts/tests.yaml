# promtool test rules tests.yaml
rule_files: [rules.yaml]
evaluation_interval: 10s
tests:
  - name: a chain stalls; a slow one and one that starts do not
    interval: 10s
    input_series:
      - {series: 'netsplit_testnet_last_block_timestamp_seconds{testnet="t"}', values: 0 10 20x10}
      - {series: 'netsplit_testnet_block_time_seconds{testnet="t"}', values: 1x12}
      - {series: 'netsplit_testnet_last_block_timestamp_seconds{testnet="slow"}', values: 1x12}
      - {series: 'netsplit_testnet_block_time_seconds{testnet="slow"}', values: 60x12}
      - {series: 'netsplit_testnet_last_block_timestamp_seconds{testnet="new"}', values: 0x12}
      - {series: 'netsplit_testnet_block_time_seconds{testnet="new"}', values: 1x12}
    alert_rule_test:
      - {alertname: NetsplitChainStalled, eval_time: 50s}
      - alertname: NetsplitChainStalled
        eval_time: 60s
        exp_alerts:
          - exp_labels: {testnet: t, severity: warning}
            exp_annotations: {summary: "No node of testnet t has finalized a block for 40s."}

  - name: a fork fires at once
    interval: 10s
    input_series:
      - {series: 'netsplit_testnet_forks_total{testnet="t"}', values: 0 0 1}
    alert_rule_test:
      - {alertname: NetsplitFork, eval_time: 10s}
      - alertname: NetsplitFork
        eval_time: 20s
        exp_alerts:
          - exp_labels: {testnet: t, severity: critical}
            exp_annotations: {summary: "Nodes of testnet t have finalized different blocks at one height."}

  - name: a node stays down; another one only restarts
    interval: 10s
    input_series:
      - {series: 'netsplit_node_up{testnet="t", node="a"}', values: 1 0x9}
      - {series: 'netsplit_node_up{testnet="t", node="b"}', values: 1 0 0 1x7}
    alert_rule_test:
      - {alertname: NetsplitNodeDown, eval_time: 60s}
      - alertname: NetsplitNodeDown
        eval_time: 70s
        exp_alerts:
          - exp_labels: {testnet: t, node: a, severity: warning}
            exp_annotations: {summary: "a of testnet t is down, paused or silent."}

  - name: a node is cut off; another one has lost one peer, and a third is down
    interval: 10s
    input_series:
      - {series: 'netsplit_node_peers{testnet="t", node="a"}', values: 3 1x9}
      - {series: 'netsplit_node_wanted_peers{testnet="t", node="a"}', values: 3x10}
      - {series: 'netsplit_node_up{testnet="t", node="a"}', values: 1x10}
      - {series: 'netsplit_node_peers{testnet="t", node="b"}', values: 2x10}
      - {series: 'netsplit_node_wanted_peers{testnet="t", node="b"}', values: 3x10}
      - {series: 'netsplit_node_up{testnet="t", node="b"}', values: 1x10}
      - {series: 'netsplit_node_peers{testnet="t", node="c"}', values: 0x10}
      - {series: 'netsplit_node_wanted_peers{testnet="t", node="c"}', values: 3x10}
      - {series: 'netsplit_node_up{testnet="t", node="c"}', values: 0x10}
    alert_rule_test:
      - {alertname: NetsplitPeersLost, eval_time: 60s}
      - alertname: NetsplitPeersLost
        eval_time: 70s
        exp_alerts:
          - exp_labels: {testnet: t, node: a, severity: warning}
            exp_annotations: {summary: "a of testnet t has lost more than half of its peers."}

  - name: two links that are off are one alert
    interval: 10s
    input_series:
      - {series: 'netsplit_link_off_ratio{testnet="t", from="a", to="b"}', values: 0 1x9}
      - {series: 'netsplit_link_off_ratio{testnet="t", from="b", to="a"}', values: 0 1x9}
    alert_rule_test:
      - {alertname: NetsplitLinkOff, eval_time: 60s}
      - alertname: NetsplitLinkOff
        eval_time: 70s
        exp_alerts:
          - exp_labels: {testnet: t, severity: warning}
            exp_annotations: {summary: "Links of testnet t are not as configured: see `netsplit links`."}

  - name: a disk fills
    interval: 10s
    input_series:
      - {series: 'netsplit_storage_disk_available_bytes{testnet="t", node="a"}', values: 20 5x9}
      - {series: 'netsplit_storage_disk_size_bytes{testnet="t", node="a"}', values: 100x10}
    alert_rule_test:
      - {alertname: NetsplitDiskNearlyFull, eval_time: 60s}
      - alertname: NetsplitDiskNearlyFull
        eval_time: 70s
        exp_alerts:
          - exp_labels: {testnet: t, node: a, severity: warning}
            exp_annotations: {summary: "The disk of a of testnet t has 5% left."}
