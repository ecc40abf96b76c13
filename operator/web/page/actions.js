// The actions for the selected nodes, and the requests that perform them.

import { $, ask, setAttribute, setText } from "./dom.js";
import { linksOf } from "./links.js";

const READ_ONLY = "This page is read-only. To make changes, open the address that `netsplit page` prints.";
const DONE = { heal: "All manual faults are healed.", restart: "The node was started again." };

const buttons = [...document.querySelectorAll("[data-action]")];
const token = () => sessionStorage.getItem("token");
let isBusy = false;

/** Moves the token from the URL into session storage, so that a shared screen does not show it. */
export function takeToken() {
  const given = new URLSearchParams(location.hash.slice(1)).get("token");
  if (given) {
    sessionStorage.setItem("token", given);
    history.replaceState(null, "", location.pathname + location.search);
  }
  report(token() ? "" : READ_ONLY, "plain");
}

function report(text, tone) {
  setText($("result"), text);
  setAttribute($("result"), "data-tone", tone);
  // Use `aria-disabled`, because `disabled` would remove the focus from the button.
  for (const button of buttons) setAttribute(button, "aria-disabled", isBusy || !token());
}

export function drawSelection(testnet, selected) {
  const count = selected.size;
  $("clear").hidden = $("of-nodes").hidden = count === 0;
  $("of-link").hidden = count !== 2;
  const unfit = { restart: count !== 1, split: count === testnet.layout.length };
  for (const button of buttons) button.hidden = unfit[button.dataset.action] ?? false;
  setText($("selection"), describe(testnet, [...selected]));
}

function describe(testnet, nodes) {
  const names = nodes.map((node) => testnet.layout[node].name);
  if (nodes.length === 0) return "Select a node to pause or kill it, two to break their link, or several to split them off.";
  if (nodes.length !== 2) return nodes.length > 4 ? `${nodes.length} nodes` : names.join(", ");
  const { state, latencyMs, lossPercent } = linksOf(testnet)(...nodes);
  const areNeighbours = testnet.layout[nodes[0]].neighbours?.includes(nodes[1]) ?? true;
  const facts = [state, latencyMs && `${latencyMs} ms`, lossPercent && `${lossPercent} % loss`, !areNeighbours && "not neighbours"];
  return `${names.join(" ↔ ")}: ${facts.filter(Boolean).join(", ")}`;
}

function request(action, { layout }, selected) {
  const nodes = [...selected].map((node) => layout[node].name);
  const others = layout.filter((_, node) => !selected.has(node)).map(({ name }) => name);
  const ends = { from: [nodes[0]], to: [nodes[1]] };
  const typed = (id) => $(id).value.trim() || undefined;
  const fields = {
    cut: ends,
    link: { ...ends, links: { latency: typed("latency"), loss: typed("loss") } },
    split: { sides: [nodes, others] },
    pause: { nodes },
    kill: { nodes },
    powerOff: { nodes },
    restart: { node: nodes[0] },
  };
  return { action, ...fields[action] };
}

function showRecipe(recipe) {
  for (const part of ["command", "yaml"]) {
    setText($(part), recipe[part] ?? "");
    $(part).parentElement.hidden = !recipe[part];
  }
}

/** Performs an action, and returns whether it succeeded. */
export async function act(address, action, testnet, selected) {
  if (isBusy || !token()) return false;
  isBusy = true;
  report("Waiting for the proof…", "plain");
  showRecipe({});
  try {
    const recipe = await ask(`${address}/actions`, {
      method: "POST",
      headers: { authorization: `Bearer ${token()}`, "content-type": "application/json" },
      body: JSON.stringify(request(action, testnet, selected)),
    }).finally(() => (isBusy = false));
    showRecipe(recipe);
    report(DONE[action] ?? "The fault is proven. To repeat it:", "good");
    return true;
  } catch (error) {
    report(error.message, "bad");
    return false;
  }
}

export function copy(part) {
  navigator.clipboard.writeText($(part).textContent).then(
    () => report("Copied.", "good"),
    () => report("The browser refuses to copy: click the text, and copy it yourself.", "bad"));
}
