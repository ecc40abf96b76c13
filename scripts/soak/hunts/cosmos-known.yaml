# These bugs of wasmd (docs/reference/findings.md) are in libraries that every Cosmos SDK chain uses.
- {reason: NodeExited, message: "*pebble: closed | in *", phase: "*", folder: "*"}
- {reason: NodeExited, message: "*database entry point either missing or corrupted*", phase: first-start, folder: "data*"}
- {reason: NodeExited, message: "*database entry point either missing or corrupted*", phase: join, folder: "data*"}
- {reason: NodeExited, message: "*height mismatch*", phase: join, folder: "data/*"}
- {reason: NotRecovered, phase: join, folder: data/application.db}
- {reason: NotRecovered, phase: join, folder: data/state.db}
- {reason: QueryFalse, check: pruning, phase: "*", folder: "*"}
- {reason: QueryFalse, check: transactions, phase: "*", folder: data/tx_index.db}
