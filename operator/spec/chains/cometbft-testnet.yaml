# CometBFT, set up by its own `testnet` command. Use it as a model for a chain whose genesis needs a ceremony. The keys are
# random, so netsplit keeps the ceremony's files. All nodes are connected, whatever the topology. List the validators first.
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: cometbft-testnet}
spec:
  about: CometBFT, set up by its own `testnet` command
  install: set NETSPLIT_COMETBFT to the program or put it on the PATH; in netsplit's repository `make cometbft` builds it, with Go
  ports: {peer: [26656/tcp], api: 26657}
  quorum: 2/3
  env:
    CMTHOME: .
    CMT_CONSENSUS_TIMEOUT_COMMIT: "{{ blockMs }}ms"
  setup:
    commands:
      - >-
        cometbft testnet --v {{ validators | length }} --n {{ nodes | length - validators | length }} --o .
        {% for one in nodes %} --hostname {{ one.host }} {% endfor %}
    folder: node{{ node.index }}
  command: cometbft start --proxy_app persistent_kvstore --p2p.pex=false --rpc.laddr tcp://{{ node.bind | at(26657) }}
  height: rpc('status').sync_info.latest_block_height | number
  lowestHeight: rpc('status').sync_info.earliest_block_height | number if node.customized else 1
  block:
    get: rpc('blockchain', minHeight=height | string, maxHeight=height | string).block_metas[0]
    id: it.block_id.hash
    parent: it.header.last_block_id.hash
  identity: rpc('status').node_info.id
  peers: rpc('net_info').peers | map(attribute='node_info.id')
