// Computes the state of each link from the base quality and the faults, so that the server does not have to
// send N * N links.

/** A link without a fault is drawn as slow if it has at least this latency or at most this rate. */
const SLOW = { latencyMs: 100, bitsPerSecond: 1e6 };

/** Returns a function that describes the link between two nodes by the worse of its directions. */
export function linksOf({ layout, base, faults }) {
  const sets = faults.flatMap(({ quality, linkSets }) =>
    linkSets.map(({ from, to }) => ({ quality, from: new Set(from), to: new Set(to) })));
  return (a, b) => {
    const over = sets.filter(({ from, to }) => (from.has(a) && to.has(b)) || (from.has(b) && to.has(a)));
    if (over.some(({ quality }) => !quality)) return { state: "cut", isFault: true };
    const changed = over.map(({ quality }) => quality);
    const plain = [base[layout[a].zone][layout[b].zone], base[layout[b].zone][layout[a].zone]];
    const values = (field) => [changed, plain]
      .map((all) => all.map((quality) => quality[field]).filter((value) => value !== null))
      .find((given) => given.length) ?? [];
    const latencyMs = Math.max(0, ...values("latencyMs"));
    const lossPercent = Math.max(0, ...values("lossPercent"));
    const isFault = over.length > 0;
    const isSlow = isFault || latencyMs >= SLOW.latencyMs || Math.min(...values("bitsPerSecond")) <= SLOW.bitsPerSecond;
    const isLossy = (isFault ? changed : plain).some((quality) => quality.lossPercent > 0);
    return { state: isLossy ? "lossy" : isSlow ? "slow" : "open", isFault, latencyMs, lossPercent };
  };
}

/** Returns one edge for each pair of neighbours. */
export function edgesOf(testnet) {
  const link = linksOf(testnet);
  const all = [...testnet.layout.keys()];
  return testnet.layout.flatMap(({ neighbours }, a) =>
    (neighbours ?? all).filter((b) => a < b).map((b) => ({ a, b, ...link(a, b) })));
}

/** Returns the sets of nodes that can still reach each other, each in ascending order. */
export function islandsOf(count, edges) {
  const parent = Array.from({ length: count }, (_, node) => node);
  const root = (node) => (parent[node] === node ? node : (parent[node] = root(parent[node])));
  for (const { a, b, state } of edges) if (state !== "cut") parent[root(b)] = root(a);
  return [...Map.groupBy(parent.keys(), root).values()];
}
