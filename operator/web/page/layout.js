// Computes where nodes are drawn. The same network always looks the same, and the sides of a partition move
// apart.

const MAX_ISLANDS = 3;
/** The maximum number of nodes on a circle, which is higher for a ring topology. More nodes fill a disc. */
const MAX_ON_CIRCLE = { any: 32, ring: 80 };
const GOLDEN_ANGLE = Math.PI * (3 - Math.sqrt(5));
/** The size of the largest node, and the margin around an island for a node and its name, in pixels. */
const MAX_SIZE = 64;
const MARGIN = 58;

/** Returns a point for each node, the size of nodes, and the least distance between two. */
export function arrange(layout, islands, width, height) {
  // Single nodes and the islands after the first few share one area, because their links would overlap if
  // they were in a row.
  const own = islands.filter((island) => island.length > 1).slice(0, MAX_ISLANDS);
  const rest = islands.filter((island) => !own.includes(island)).flat();
  const shown = rest.length ? [...own, rest] : own;
  const weight = (island) => Math.sqrt(island.length) + 0.5;
  const total = shown.reduce((sum, island) => sum + weight(island), 0);
  const isWide = width >= height;
  const points = [];
  let before = 0;
  for (const island of shown) {
    const share = weight(island) / total;
    const middle = before + share / 2;
    before += share;
    const [w, h] = isWide ? [width * share, height] : [width, height * share];
    const [x, y] = isWide ? [width * middle, height / 2] : [width / 2, height * middle];
    const radius = (length) => Math.max(length / 2 - MARGIN, length * (island.length > MAX_ON_CIRCLE.any ? 0.43 : 0.25));
    const [rx, ry] = [Math.min(radius(w), 1.5 * radius(h)), Math.min(radius(h), 1.5 * radius(w))];
    for (const [node, distance, angle] of polar(layout, island, isWide, shown.length > 1)) {
      points[node] = { x: x + rx * distance * Math.cos(angle), y: y + ry * distance * Math.sin(angle) };
    }
  }
  let gap = Infinity;
  points.forEach((a, index) => {
    for (const b of points.slice(0, index)) gap = Math.min(gap, Math.hypot(a.x - b.x, a.y - b.y));
  });
  return { points, gap, size: Math.max(8, Math.min(MAX_SIZE, width / 8, gap * 0.74)) };
}

/** Returns each node with its distance from the island's centre, from 0 to 1, and its angle. */
function polar(layout, island, isWide, isInRow) {
  if (island.length === 1) return [[island[0], 0, 0]];
  const isRing = island.every((node) => layout[node].neighbours?.length === 2);
  if (island.length > MAX_ON_CIRCLE[isRing ? "ring" : "any"]) {
    return island.map((node, place) => [node, Math.sqrt((place + 0.5) / island.length), place * GOLDEN_ANGLE]);
  }
  const hubs = island.filter((node) => !layout[node].neighbours);
  const hub = hubs.length === 1 ? hubs : [];
  const around = island.filter((node) => !hub.includes(node));
  if (!isRing) around.sort((a, b) => layout[a].zone - layout[b].zone);
  // A pair is placed perpendicular to the row of islands. Any other even number of nodes has two at the top.
  const upright = (around.length === 2 ? isWide : around.length % 2) ? 0 : 0.5;
  // In a row, the links within an upright island would lie on those between the islands.
  const turn = isInRow && around.length > 2 ? upright + 0.125 : upright;
  const angle = (place) => 2 * Math.PI * ((place - turn) / around.length - 0.25);
  return [...hub.map((node) => [node, 0, 0]), ...around.map((node, place) => [node, 1, angle(place)])];
}
