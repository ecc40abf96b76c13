// Draws the network. Nodes are buttons, and links are on a canvas that is redrawn only when they change.

import { $, setAttribute, setList } from "./dom.js";
import { arrange } from "./layout.js";
import { edgesOf, islandsOf } from "./links.js";

const STROKES = {
  open: { width: 1.25, dash: [] },
  slow: { width: 3, dash: [] },
  lossy: { width: 2.5, dash: [2, 5] },
  cut: { width: 1.75, dash: [7, 7] },
};
/**
 * The maximum number of links to draw in one state. Above it, an even sample is drawn, because all of the
 * links would form a solid area.
 */
const MAX_DRAWN = 1500;
const MOVE_MS = 450;
const SYMBOLS = { paused: "‖", down: "✕", silent: "?", starting: "…" };
const STEPS = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1, PageDown: 10, PageUp: -10 };

const [graph, dots] = [$("graph"), $("dots")];
const canvas = graph.querySelector("canvas");
let [edges, points, frame, focused] = [[], [], 0, 0];

export function onNodeClick(toggle) {
  const indexOf = (event) => [...dots.children].indexOf(event.target.closest("button"));
  dots.addEventListener("click", (event) => indexOf(event) >= 0 && toggle(indexOf(event)));
  // The nodes together are a single stop for the Tab key.
  dots.addEventListener("focusin", (event) => {
    focused = indexOf(event);
    for (const dot of dots.children) dot.tabIndex = dot === event.target ? 0 : -1;
  });
  dots.addEventListener("keydown", (event) => {
    const next = { Home: 0, End: -1 }[event.key] ?? focused + STEPS[event.key];
    if (Number.isNaN(next)) return;
    event.preventDefault();
    [...dots.children].at(next % dots.children.length).focus();
  });
}

export function drawNodes({ layout, chain }, states, selected) {
  if (focused >= layout.length) focused = 0;
  dots.style.setProperty("--digits", String(chain.blocks[0]?.height ?? 0).length);
  const branchOf = new Map(chain.branches.flatMap(({ nodes }, branch) => nodes.map((node) => [node, branch])));
  setList(dots, layout, ["button", "b", "span"], ({ name, role }, dot, node) => {
    const attributes = {
      class: "dot",
      tabindex: node === focused ? 0 : -1,
      "data-role": role,
      "data-state": states[node],
      "data-branch": branchOf.get(node) ?? "",
      "aria-pressed": selected.has(node),
      // Omit the height, which a screen reader would announce with every block. The table shows it.
      "aria-label": `${name}, ${role}, ${states[node]}`,
    };
    for (const [key, value] of Object.entries(attributes)) setAttribute(dot, key, value);
    return [SYMBOLS[states[node]] ?? chain.heights[node], name];
  });
}

/** Moves the nodes to their places, and draws the links between them. */
export function drawNetwork(testnet, selected) {
  edges = edgesOf(testnet);
  const islands = islandsOf(testnet.layout.length, edges);
  const { points: targets, gap, size } = arrange(testnet.layout, islands, graph.clientWidth, graph.clientHeight);
  graph.style.setProperty("--size", `${size}px`);
  graph.classList.toggle("crowded", gap < size + 28);
  graph.classList.toggle("tiny", size < 24);
  const [starts, began] = [points, performance.now()];
  const moves = starts.length === targets.length
    && targets.some(({ x, y }, node) => Math.hypot(x - starts[node].x, y - starts[node].y) > 1)
    && !matchMedia("(prefers-reduced-motion)").matches;
  const step = () => {
    const left = moves ? Math.max(0, 1 - (performance.now() - began) / MOVE_MS) ** 3 : 0;
    const between = ({ x, y }, node) => ({ x: x + (starts[node].x - x) * left, y: y + (starts[node].y - y) * left });
    points = left ? targets.map(between) : targets;
    points.forEach(({ x, y }, node) => Object.assign(dots.children[node].style, { left: `${x}px`, top: `${y}px` }));
    drawLinks(selected);
    if (left) frame = requestAnimationFrame(step);
  };
  cancelAnimationFrame(frame);
  step();
}

function drawLinks(selected) {
  canvas.width = graph.clientWidth * devicePixelRatio;
  canvas.height = graph.clientHeight * devicePixelRatio;
  const pen = canvas.getContext("2d");
  pen.scale(devicePixelRatio, devicePixelRatio);
  const isSelected = ({ a, b }) => selected.has(a) + selected.has(b) === (selected.size || -1);
  // The fewer links a layer has, the more strongly they are drawn, so that one fault stands out among
  // thousands of links.
  for (const layer of [(edge) => !edge.isFault, (edge) => edge.isFault, isSelected]) {
    for (const [state, all] of Map.groupBy(edges.filter(layer), (edge) => edge.state)) {
      const drawn = all.filter((_, place) => place % Math.ceil(all.length / MAX_DRAWN) === 0);
      pen.strokeStyle = getComputedStyle(document.querySelector(`#legend .${state}`)).color;
      pen.globalAlpha = Math.min(1, Math.max(0.1, (state === "open" ? 1.6 : 2.8) / Math.sqrt(drawn.length)));
      pen.lineWidth = drawn.length > 60 ? 1 : STROKES[state].width;
      pen.setLineDash(STROKES[state].dash);
      for (const { a, b } of drawn) {
        pen.beginPath();
        pen.moveTo(points[a].x, points[a].y);
        pen.lineTo(points[b].x, points[b].y);
        pen.stroke();
      }
    }
  }
}
