apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: chains.netsplit.dev
spec:
  group: netsplit.dev
  names:
    categories:
    - netsplit
    kind: Chain
    plural: chains
    singular: chain
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.image
      name: Image
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          How the nodes of a chain are started, and how their blocks are read. A Testnet
          of the same namespace names it, and keeps a copy. To write one is to run any
          image in that namespace.
        properties:
          spec:
            description: Templates and expressions are MiniJinja.
            properties:
              about:
                description: One line, for `netsplit chain list`.
                nullable: true
                type: string
              afterStart:
                description: An expression that runs on each node after each of its starts. It may run twice.
                nullable: true
                type: string
              auth:
                description: "`USER:PASSWORD` of the node's API."
                nullable: true
                type: string
              block:
                description: How the block at `height` is read.
                properties:
                  count:
                    description: Their number, where that costs less than the list.
                    nullable: true
                    type: string
                  get:
                    description: Asks the node for the block.
                    nullable: true
                    type: string
                  id:
                    description: >-
                      Its hash, or another text that only this block has. Nodes agree if theirs are
                      equal.
                    type: string
                  parent:
                    description: The id of the block before it.
                    nullable: true
                    type: string
                  state:
                    description: The hash of the state after it, which `validity` compares.
                    nullable: true
                    type: string
                  transactions:
                    description: The list of the ids of its transactions.
                    nullable: true
                    type: string
                required:
                - id
                type: object
              command:
                description: "The node's command: a template, which is split into words without a shell."
                type: string
              connect:
                description: "An expression that connects a node to `peer`: for each of `node.dials`, and again after a restart."
                nullable: true
                type: string
              env:
                additionalProperties:
                  type: string
                description: Variables of a node's commands; each a template.
                maxProperties: 64
                nullable: true
                type: object
              expectedIdentity:
                description: "What `identity` must be, by the node's keys: an expression without calls."
                nullable: true
                type: string
              files:
                additionalProperties:
                  x-kubernetes-preserve-unknown-fields: true
                description: "Files in a node's folder, by path: a template, or a map with `template` or `text`, `secret` and `executable`."
                maxProperties: 64
                nullable: true
                type: object
              finality:
                description: "When a block is final: `instant` (the default), `{depth: 12}`, or an expression for the final height."
                x-kubernetes-preserve-unknown-fields: true
              height:
                description: An expression for the height of the node's newest block, final or not.
                type: string
              identity:
                description: An expression for the name by which its peers know a node.
                nullable: true
                type: string
              image:
                description: The image of its pods. On one machine its programs come from the PATH.
                maxLength: 512
                nullable: true
                type: string
              init:
                description: >-
                  Commands that run in a node's folder before its first start, and again after
                  `join`.
                items:
                  type: string
                maxItems: 64
                nullable: true
                type: array
              install:
                description: How a user gets its programs; shown when one is missing.
                nullable: true
                type: string
              keys:
                additionalProperties:
                  enum:
                  - ed25519
                  - secp256k1
                  type: string
                description: "Keys that each node gets from the testnet's seed, by name: `ed25519` or `secp256k1`."
                maxProperties: 64
                nullable: true
                type: object
              mempool:
                description: An expression for the number of transactions that wait at the node.
                nullable: true
                type: string
              metricsPath:
                description: >-
                  The path of the node's own metrics; `/metrics` by default, if `ports` has
                  `metrics`.
                maxLength: 128
                nullable: true
                type: string
              peers:
                description: An expression for the list of a node's peers, by their identities or names.
                nullable: true
                type: string
              ports:
                description: The ports that a node listens on.
                nullable: true
                properties:
                  api:
                    description: Where expressions reach the node, by HTTP; by default 26601.
                    format: int32
                    maximum: 65535.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  metrics:
                    description: Where the node serves its metrics, if it has any.
                    format: int32
                    maximum: 65535.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  peer:
                    description: >-
                      Where nodes reach each other, such as `26600` (TCP and UDP) or `30303/udp`; by
                      default 26600.
                    items:
                      maxLength: 9
                      minimum: 1.0
                      x-kubernetes-int-or-string: true
                    maxItems: 64
                    minItems: 1
                    nullable: true
                    type: array
                type: object
              prepare:
                description: An expression that runs once, on the first node of a new testnet.
                nullable: true
                type: string
              produce:
                description: "An expression that makes a block: each block time, on a validator that the seed draws."
                nullable: true
                type: string
              quorum:
                description: >-
                  Blocks need more than this share of the validators, such as `2/3`. By default
                  the side with most goes on.
                nullable: true
                pattern: ^[0-9]+/[0-9]+$
                type: string
              rpcPath:
                description: The path that `rpc(...)` posts to; `/` by default.
                maxLength: 128
                nullable: true
                type: string
              send:
                description: >-
                  An expression that sends one transaction of the load, and gives its id as
                  `block.transactions` has it.
                nullable: true
                type: string
              senders:
                description: "Whether a node gets load: an expression without calls. By default all do."
                nullable: true
                type: string
              setup:
                description: A ceremony over all nodes' folders, once for a testnet; on one machine only.
                nullable: true
                properties:
                  commands:
                    description: "Each runs in the folder that holds all nodes' folders; `{each: COMMAND}` runs in every node's folder."
                    items:
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 64
                    type: array
                  folder:
                    description: A template for the name of a node's folder; by default the node's name.
                    nullable: true
                    type: string
                required:
                - commands
                type: object
              signed:
                description: >-
                  Whether the chain checks a signature on what `send` sends; reports say so.
                  False by default.
                nullable: true
                type: boolean
              user:
                description: The number of the user in its pods; by default the image's own user.
                format: int32
                maximum: 2147483647.0
                minimum: 0.0
                nullable: true
                type: integer
              version:
                description: An expression for the version of the node's program.
                nullable: true
                type: string
            required:
            - block
            - command
            - height
            type: object
        required:
        - spec
        title: Chain
        type: object
        x-kubernetes-validations:
        - message: "metadata.name: at most 40 characters are allowed"
          rule: size(self.metadata.name) <= 40
    served: true
    storage: true
