// Follows one testnet, and draws what has changed. Its data is the `Snapshot` of operator/live-view.

import { act, copy, drawSelection, takeToken } from "./actions.js";
import { $, setText } from "./dom.js";
import { drawLastBlocks, lookUp, noteBlocks } from "./explorer.js";
import { drawNetwork, drawNodes, onNodeClick } from "./graph.js";
import * as panels from "./panels.js";

const RETRY_MS = 1000;
/**
 * The time without a message after which the page stops showing the chain as live. The server sends at least
 * two messages per second.
 */
const SILENT_MS = 5000;
/** How long a hidden tab keeps its stream while there is no verdict to wait for. */
const HIDDEN_MS = 10_000;

const selected = new Set();
let testnet, address, stream, timer, neededAt;

function drawUpdate(changed) {
  // Nodes are selected by index, and an index may refer to a different node in a new layout.
  const names = (layout) => layout?.map(({ name }) => name).join();
  if (changed.layout && names(changed.layout) !== names(testnet?.layout)) selected.clear();
  testnet = { ...testnet, ...changed };
  const states = panels.statesOf(testnet);
  panels.drawChain(testnet, states);
  if (testnet.hasEnded) panels.drawEnd(testnet);
  $("explorer").hidden = !testnet.hasExplorer;
  noteBlocks(testnet.chain.blocks);
  panels.drawBranches(testnet);
  panels.drawFaults(testnet);
  panels.drawExperiment(testnet);
  panels.drawTable(testnet, states);
  if (changed.files) panels.drawSwarm(testnet);
  if (changed.events) panels.drawEvents(testnet);
  if (changed.layout || changed.base || changed.faults) drawGraph();
  else drawNodes(testnet, states, selected);
}

function drawGraph() {
  if (!testnet) return;
  drawNodes(testnet, panels.statesOf(testnet), selected);
  drawNetwork(testnet, selected);
  drawSelection(testnet, selected);
}

function select(nodes) {
  selected.clear();
  for (const node of nodes) selected.add(node);
  // The focus must not vanish with the buttons of a selection.
  if (!selected.size && document.activeElement.closest(".controls, #clear")) {
    $("dots").querySelector("[tabindex='0']").focus({ preventScroll: true });
  }
  drawGraph();
}

function after(ms, action) {
  clearTimeout(timer);
  timer = setTimeout(action, ms);
}

function lose(why = "The testnet does not answer. Trying again…") {
  stream?.close();
  if (!testnet?.hasEnded) panels.drawHealth("offline", why);
  after(RETRY_MS, connect);
}

async function connect() {
  const answer = await fetch("api/testnets", { signal: AbortSignal.timeout(SILENT_MS) }).catch(() => null);
  const text = await answer?.text().catch(() => undefined);
  if (!answer?.ok || !text) return lose(text);
  const ids = JSON.parse(text);
  const id = new URLSearchParams(location.search).get("testnet") || $("name").textContent || ids[0];
  $("testnets").replaceChildren(...ids.map((one) => new Option(one)));
  $("testnets").value = id;
  $("testnets").hidden = ids.every((one) => one === id);
  if (!ids.includes(id)) return lose(id ? `No testnet ${id} runs here.` : "No testnet runs here yet.");
  setText($("name"), id);
  address = `api/testnets/${id}`;
  follow();
}

function follow() {
  stream?.close();
  neededAt = Date.now();
  stream = new EventSource(`${address}/stream`);
  after(SILENT_MS, lose);
  stream.onerror = () => lose();
  stream.onmessage = ({ data }) => {
    after(SILENT_MS, lose);
    drawUpdate(JSON.parse(data));
    const { chain, experiment, hasEnded } = testnet;
    if (!document.hidden || hasEnded || chain.health === "starting" || experiment?.verdict === null) neededAt = Date.now();
    if (Date.now() - neededAt > HIDDEN_MS) rest();
  };
}

/** Closes the stream of a hidden tab, because a browser allows only six connections to one server. */
function rest() {
  stream.close();
  clearTimeout(timer);
  setText(document.querySelector("title"), $("name").textContent);
}

const prefersDark = matchMedia("(prefers-color-scheme: dark)");
const root = document.documentElement.style;
root.colorScheme = localStorage.getItem("theme") ?? "";
$("theme").onclick = () => {
  const isDark = root.colorScheme ? root.colorScheme === "dark" : prefersDark.matches;
  root.colorScheme = isDark ? "light" : "dark";
  localStorage.setItem("theme", root.colorScheme);
  drawGraph();
};
prefersDark.onchange = drawGraph;
new ResizeObserver(drawGraph).observe($("graph"));

onNodeClick((node) => select(selected.has(node) ? [...selected].filter((other) => other !== node) : [...selected, node]));
$("clear").onclick = () => select([]);
$("select-shown").onclick = () => {
  if (testnet) select(panels.shownNodes(testnet, panels.statesOf(testnet)));
  $("of-nodes").querySelector("button:not([hidden])").focus();
};
$("filter").oninput = () => testnet && panels.drawTable(testnet, panels.statesOf(testnet));
$("file").onchange = () => panels.drawSwarm(testnet);
$("testnets").onchange = ({ target }) => (location.search = `testnet=${target.value}`);
addEventListener("keydown", ({ key }) => key === "Escape" && select([]));
addEventListener("click", async ({ target: { dataset } }) => {
  if (dataset.copy) copy(dataset.copy);
  if (dataset.action && testnet && (await act(address, dataset.action, testnet, selected))) select([]);
});
$("last-blocks").onclick = () => testnet && drawLastBlocks(testnet.chain);
$("key").onkeydown = ({ key, target }) => key === "Enter" && lookUp(address, target.value.trim());
addEventListener("click", ({ target }) => lookUp(address, target.closest("[data-key]")?.dataset.key));
addEventListener("hashchange", takeToken);
document.addEventListener("visibilitychange", () => address && !document.hidden && follow());

takeToken();
connect();
