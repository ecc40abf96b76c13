// Where nodes are drawn. The same network always looks the same, and the sides of a partition move apart.

const MAX_ISLANDS = 3;
/** More nodes fill a disc, unless they form a ring. */
const MAX_ON_CIRCLE = { any: 32, ring: 80 };
const GOLDEN_ANGLE = Math.PI * (3 - Math.sqrt(5));
/** Pixels: the largest node, and the room around an island for it and its name. */
const MAX_SIZE = 64;
const MARGIN = 58;

/** Returns a point for each node, the size of nodes, and the least distance between two. */
export function arrange(layout, islands, width, height) {
  // Single nodes, and the islands beyond the first few, share one place: in a row their links would overlap.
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
    for (const [node, distance, angle] of polar(layout, island, isWide)) {
      points[node] = { x: x + rx * distance * Math.cos(angle), y: y + ry * distance * Math.sin(angle) };
    }
  }
  let gap = Infinity;
  points.forEach((a, index) => {
    for (const b of points.slice(0, index)) gap = Math.min(gap, Math.hypot(a.x - b.x, a.y - b.y));
  });
  return { points, gap, size: Math.max(8, Math.min(MAX_SIZE, width / 8, gap * 0.74)) };
}

/** Each node with its distance from the island's middle, 0 to 1, and its angle. */
function polar(layout, island, isWide) {
  if (island.length === 1) return [[island[0], 0, 0]];
  const isRing = island.every((node) => layout[node].neighbours?.length === 2);
  if (island.length > MAX_ON_CIRCLE[isRing ? "ring" : "any"]) {
    return island.map((node, place) => [node, Math.sqrt((place + 0.5) / island.length), place * GOLDEN_ANGLE]);
  }
  const hubs = island.filter((node) => !layout[node].neighbours);
  const hub = hubs.length === 1 ? hubs : [];
  const around = island.filter((node) => !hub.includes(node));
  if (!isRing) around.sort((a, b) => layout[a].zone - layout[b].zone);
  // A pair stands across the row of islands; an even number of nodes has two at the top.
  const turn = (around.length === 2 ? isWide : around.length % 2) ? 0 : 0.5;
  const angle = (place) => 2 * Math.PI * ((place - turn) / around.length - 0.25);
  return [...hub.map((node) => [node, 0, 0]), ...around.map((node, place) => [node, 1, angle(place)])];
}
