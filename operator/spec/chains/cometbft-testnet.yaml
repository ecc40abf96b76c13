# CometBFT, set up by its own `testnet` command. Use it as a model for a chain whose genesis needs a ceremony. The keys are
# random, so netsplit keeps the ceremony's files. All nodes are connected, whatever the topology. List the validators first.
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: cometbft-testnet}
spec:
  about: CometBFT, set up by its own `testnet` command
  install: set NETSPLIT_COMETBFT to the program or put it on the PATH; in netsplit's repository `make cometbft` builds it, with Go
  parameters:
    prunes: {type: boolean, default: false, about: "whether the group's own settings make a node remove or skip old blocks"}
  ports: {peer: [26656/tcp], api: 26657}
  quorum: 2/3
  gracePeriod: 30s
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
  lowestHeight: rpc('status').sync_info.earliest_block_height | number if parameters.prunes else 1
  block:
    get: rpc('blockchain', minHeight=height | string, maxHeight=height | string).block_metas[0]
    id: it.block_id.hash
    parent: it.header.last_block_id.hash
    misbehaviour:
      # This is the hash of an empty list, so a block without evidence needs no further call.
      evidence: >-
        [] if it.header.evidence_hash == 'E3B0C44298FC1C149AFBF4C8996FB92427AE41E4649B934CA495991B7852B855'
        else rpc('block', height=height | string).block.evidence.evidence
      # The genesis names each validator after its folder.
      accused: >-
        rpc('genesis').genesis.validators | selectattr('address', 'in', [item.value.vote_a.validator_address] if item.value.vote_a is defined
        else (item.value.ByzantineValidators or []) | map(attribute='address') | list) | map(attribute='name')
      kind: "'double vote at height ' ~ item.value.vote_a.height if item.value.vote_a is defined else 'light client attack'"
      validatorIds: "'node' ~ node.index"
  identity: rpc('status').node_info.id
  peers: rpc('net_info').peers | map(attribute='node_info.id')
  checks:
    # A node can follow the chain without signing. Commits can leave out a small or distant validator, so a vote that another
    # node has received counts too. Over slow links or several hops, a vote can arrive after the next block, and only its signer
    # keeps it. That record counts only for a validator with less than a tenth of the stake, because a larger one soon proposes.
    voting:
      about: each validator signs again
      if: node.role == 'validator'
      partOfRecovery: true
      askPeers: true
      withinBlocks: 30
      # The first of the three lists exempts a validator that is jailed.
      holds: >-
        rpc('status').sync_info.latest_block_height | number > height + 1 and (
        rpc('genesis').genesis.validators[peer.index].address in
        ([rpc('status').validator_info] | selectattr('voting_power', 'eq', '0') | map(attribute='address') | list)
        + (rpc('blockchain', minHeight=(height + 1) | string).block_metas | map(attribute='header.proposer_address') | list)
        + (rpc('commit', height=(rpc('status').sync_info.latest_block_height | number - 1) | string).signed_header.commit.signatures
        | map(attribute='validator_address') | list)
        or ':' ~ (rpc('genesis').genesis.validators[peer.index].address)[:12] in
        (rpc('consensus_state').round_state.height_vote_set if node.index != peer.index
        else rpc('dump_consensus_state').round_state.last_commit if validators | length > 10
        and (2 * farthestMs + 300 > blockMs or peer.neighbours | length < nodes | length - 1) else []) | tojson)
