// Draws the text panels: the chain, the faults, the experiment, the events and the table of nodes.

import { $, setAttribute, setList, setText } from "./dom.js";

const HEALTH = { starting: "Starting", live: "Live", branched: "Branched", stalled: "Stalled", forked: "Forked", ended: "Shut down", offline: "Not connected" };
const TONES = {
  running: "good", behind: "fault", paused: "fault", down: "bad", silent: "bad",
  proven: "fault", violated: "bad",
  Passed: "good", Failed: "bad", Invalid: "fault", Aborted: "fault",
};
const OUTCOMES = { NotJudged: "Not judged" };
/** A node counts as behind if it is missing a block that has been final for this long. */
const BEHIND_MS = 2000;
/** The time that the timeline shows after the last fault. */
const SETTLE_MS = 5000;

const BRANCHES_SHOWN = 8;
/** The minimum length of the branches' axis, in blocks. */
const BRANCH_AXIS = 24;
/** The maximum number of nodes to name in a line. The others are only counted. */
const NAMED = 3;

const setTone = (target, word) => setAttribute(target, "data-tone", TONES[word] ?? word);
const seconds = (ms) => `${(ms / 1000).toFixed(ms < 10_000 ? 1 : 0)} s`;

export function statesOf({ nodes, chain }) {
  const settled = chain.blocks.find((block) => chain.nowMs - block.finalAtMs > BEHIND_MS);
  const due = settled?.height ?? (chain.blocks.at(-1)?.height ?? 0) - 1;
  return nodes.map(({ state }, node) => (state === "running" && chain.heights[node] < due ? "behind" : state));
}

export function drawHealth(health, detail, headline = HEALTH[health]) {
  setAttribute(document.body, "data-health", health);
  setAttribute(document.body, "data-verdict", TONES[headline] ?? "");
  setText($("health"), headline);
  setText($("health-detail"), detail);
  setText(document.querySelector("title"), `${headline} · ${$("name").textContent || "netsplit"}`);
}

/** Shows that the testnet is gone, under the verdict of its last experiment. */
export function drawEnd({ experiment }) {
  if (!experiment?.verdict) return drawHealth("ended", "The testnet has shut down");
  drawHealth("ended", `The verdict of ${experiment.name}. Its testnet has shut down`, experiment.phase);
}

export function drawChain({ chain, nodes }, states) {
  const { blocks, branches, heights, nowMs } = chain;
  const [newest, oldest] = [blocks[0], blocks.at(-1)];
  const lagging = states.filter((state) => state !== "running").length;
  // Without a running node, there is no need to wait for the time after which a chain counts as stalled.
  const health = chain.health === "live" && nodes.every(({ state }) => state !== "running") ? "stalled" : chain.health;
  drawHealth(health, {
    starting: "No block is final yet",
    live: lagging ? `${nodes.length - lagging} of ${nodes.length} nodes finalize blocks` : "Every node finalizes blocks",
    branched: `The nodes build on ${branches.length} branches, of which one can win`,
    stalled: `No final block for ${seconds(nowMs - newest?.finalAtMs)}`,
    forked: "Nodes have finalized different blocks at one height",
  }[health]);
  const spanMs = health === "stalled" ? 0 : newest?.finalAtMs - oldest?.finalAtMs;
  const transactions = blocks.slice(0, -1).reduce((sum, block) => sum + block.transactions, 0);
  setText($("height"), newest?.height ?? "–");
  setText($("interval"), spanMs > 0 ? `${Math.round(spanMs / (newest.height - oldest.height))} ms` : "–");
  setText($("rate"), spanMs > 0 ? Math.round((transactions * 1000) / spanMs) : "–");
  setText($("up"), `${nodes.filter(({ state }) => state === "running").length}/${nodes.length}`);
  setList($("blocks"), blocks, ["li", "b", "span"], (block, item) => {
    const reached = heights.filter((height) => height >= block.height).length;
    item.style.setProperty("--reach", `${(100 * reached) / heights.length}%`);
    setAttribute(item, "data-key", block.height);
    setAttribute(item, "title", `final at ${reached} of ${heights.length} nodes`);
    return [`#${block.height}`, `${block.id} · ${block.transactions} tx`];
  });
}

/**
 * Draws the branches of a mined chain on a shared axis of heights. Each branch begins where it diverged from
 * another.
 */
export function drawBranches({ chain: { branches }, layout }) {
  $("branches").hidden = !branches.length;
  const root = Math.min(...branches.map(({ after, height }) => after ?? height - 1));
  const span = Math.max(BRANCH_AXIS, branches[0]?.height - root);
  setList($("branches"), branches.slice(0, BRANCHES_SHOWN), ["li", "b", "i", "span"], ({ height, id, after, nodes }, item, place) => {
    setAttribute(item, "data-branch", place);
    item.style.setProperty("--from", ((after ?? root) - root) / span);
    item.style.setProperty("--length", (height - (after ?? root)) / span);
    item.style.setProperty("--blocks", height - (after ?? root));
    const length = after === null ? "" : `${height - after} ${height - after === 1 ? "block" : "blocks"} after #${after} · `;
    const more = nodes.length > NAMED ? ` and ${nodes.length - NAMED} more` : "";
    return [`#${height} ${id}`, "", `${length}${nodes.slice(0, NAMED).map((node) => layout[node].name).join(", ")}${more}`];
  });
}

/** Fills a list. Each line consists of a word that selects its tone, a main text, and a smaller text. */
function setLines(list, lines) {
  setList(list, lines, ["li", "span", "small"], ([tone, ...texts], item) => {
    setTone(item, tone);
    return texts;
  });
}

export function drawFaults({ faults, evidence, links }) {
  setLines($("faults"), faults.map(({ state, title }, place) => [state, title, `${state}: ${evidence[place]}`]));
  const measured = links.measured ? `${links.asConfigured} of ${links.measured} measured links are as configured.` : "";
  setText($("links"), faults.length ? measured : `No active faults. ${measured}`);
  setLines($("off"), links.off.slice(0, 3).map(({ problem }) => ["bad", problem, ""]));
}

export function drawExperiment({ experiment, chain }) {
  $("experiment").hidden = !experiment;
  if (!experiment) return;
  const { name, phase, startedMs, faults, verdict } = experiment;
  setText($("experiment-name"), `Experiment ${name}`);
  setText($("phase"), phase);
  setTone($("phase"), phase);
  const nowMs = verdict ? startedMs + verdict.lastedMs : chain.nowMs;
  const endMs = Math.max(nowMs, ...faults.map(({ toMs }) => toMs + (verdict ? 0 : SETTLE_MS)));
  const at = (ms) => `${(100 * (ms - startedMs)) / (endMs - startedMs)}%`;
  $("now").style.left = at(nowMs);
  // The repetitions of a fault, `name/1` and so on, share a row.
  const rows = [...Map.groupBy(faults, (fault) => fault.name.split("/")[0])];
  setList($("spans"), rows, ["li", "span"], ([title, spans], item) => {
    const bands = spans.map(({ fromMs, toMs }) => `var(--line) 0 ${at(fromMs)}, var(--slow) 0 ${at(toMs)}`);
    item.style.setProperty("--bands", `${bands}, var(--line) 0`);
    return [`${title} (${spans[0].kind}): ${seconds(spans[0].fromMs - startedMs)} to ${seconds(spans.at(-1).toMs - startedMs)}`];
  });
  setLines($("expectations"), !verdict ? [] : [
    ...verdict.expectations.map(({ outcome, text, detail }) => [outcome, `${OUTCOMES[outcome] ?? outcome}: ${text}`, detail]),
    ...verdict.reasons.map((reason) => [phase, reason, ""]),
  ]);
}

export function drawSwarm({ files, layout }) {
  const megabytes = (bytes) => `${(bytes / 1e6).toFixed(1)} MB`;
  const [byId, chosen] = [Map.groupBy(files, ({ id }) => id), $("file").value];
  $("swarm").hidden = !files.length;
  setList($("file"), [...byId], ["option"], ([id, copies], option) => {
    const found = copies.find(({ size }) => size !== null);
    setAttribute(option, "value", id);
    setText(option, `${id.slice(0, 8)}: ${found ? `${found.name}, ${megabytes(found.size)}` : "not found"}`);
    return [];
  });
  if (byId.has(chosen)) $("file").value = chosen;
  setList($("holders"), byId.get($("file").value) ?? [], ["li", "span", "i", "small"], (file, item) => {
    const band = (digit, place) => `color-mix(in srgb, var(--${file.isWhole ? "good" : "accent"}) ${digit / 0.09}%, var(--line)) 0 ${(place + 1) / 0.64}%`;
    item.style.setProperty("--parts", [...file.parts].map(band));
    const progress = file.size ? `${Math.floor((100 * file.bytes) / file.size)} %, ${megabytes(file.bytesPerSecond)}/s, peers: ${file.peers}` : "searching";
    return [layout[file.node].name, "", file.problem ?? `${file.isWhole ? "whole" : progress}${file.isCarried ? ", for others" : ""}`];
  });
}

export function drawEvents({ events }) {
  setList($("events"), events.toReversed(), ["li", "time", "span"], ({ atMs, tone, text }, item) => {
    setTone(item, tone);
    return [new Date(atMs).toTimeString().slice(0, 8), text];
  });
}

/** Returns the nodes that match the filter. */
export function shownNodes({ layout }, states) {
  const wanted = $("filter").value.trim().toLowerCase();
  const words = (node) => [layout[node].name, layout[node].role, layout[node].region, states[node]];
  return [...layout.keys()].filter((node) => words(node).join(" ").toLowerCase().includes(wanted));
}

export function drawTable(testnet, states) {
  const { layout, nodes, usage, chain } = testnet;
  setList($("rows"), shownNodes(testnet, states), ["tr", "th", ...Array(7).fill("td")], (node, row) => {
    setTone(row, states[node]);
    const used = usage[node];
    return [
      layout[node].name,
      states[node],
      chain.heights[node],
      nodes[node].peersWanted ? `${nodes[node].peers}/${nodes[node].peersWanted}` : "-",
      used ? `${used.cpuPercent.toFixed(1)} %` : "–",
      used ? `${Math.round(used.memoryBytes / 2 ** 20)} MiB` : "–",
      layout[node].role,
      layout[node].region ?? "–",
    ];
  });
}
