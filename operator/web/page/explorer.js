// Shows blocks, transactions, accounts and contracts. The data is the `Found` type in
// operator/chains/builtin/src/wallet.

import { $, ask, element } from "./dom.js";

const KEY = /\b(ns1\w{59}|[0-9a-f]{64})\b/;
const IDS_KEPT = 10_000;
/** The heights of the blocks that the page has shown, by their IDs as it has shown them. Nodes cannot look these up. */
const heights = new Map();
let wanted;

export function noteBlocks(blocks) {
  for (const { id, height } of blocks) heights.set(id, height);
  for (const id of heights.keys().take(Math.max(0, heights.size - IDS_KEPT))) heights.delete(id);
}

function link(key) {
  const button = element("button", key.length > 20 ? `${key.slice(0, 12)}…` : `#${key}`);
  button.dataset.key = button.title = key;
  return button;
}

const linked = (text) => text && element("span", ...text.split(KEY).map((part, place) => (place % 2 ? link(part) : part)));
const time = (ms) => (ms > 8e15 ? "never" : new Date(ms).toLocaleString());
const call = ({ name, values }) => `${name}(${values.join(", ")})`;

/** The rows for each kind of object. A row has a name and a value, and is omitted if it has no value. */
const ROWS = {
  block: ({ height, id, timeMs, proposer, transactionCount, transactions }) => [
    [`Block ${height}`, id], ["Parent", height > 1 && link(height - 1)], ["Time", time(timeMs)], ["Proposer", link(proposer)],
    ["Transactions", `${transactionCount}${transactionCount > transactions.length ? `, the first ${transactions.length} below` : ""}`],
    ...transactions.map(({ id, summary, receipt }) => [link(id), linked(`${receipt?.failure ? "failed: " : ""}${summary}`)]),
  ],
  transaction: ({ id, height, signer, nonce, fee, summary, receipt, created }) => [
    ["Transaction", id], ["Block", height ? link(height) : "none yet"], ["Signer", linked(`${signer}, nonce ${nonce}`)],
    ["Action", linked(summary)], ["Fee", `${fee} COIN`], ["Fuel", receipt?.fuel], ["Failed", linked(receipt?.failure)],
    created ? ["Created", link(created)] : ["Returned", linked(receipt?.returned)],
    ...(receipt?.events ?? []).map((event) => ["Event", linked(`${call(event)} of ${event.contract}`)]),
  ],
  account: ({ address, isContract, nextNonce, balances, events }) => [
    [isContract ? "Contract" : "Account", address], ["Has sent", nextNonce], ...balances.map(({ text }) => ["Holds", text]),
    ...events.map((event) => [link(event.height), linked(call(event))]),
  ],
  token: ({ name, supply, decimals, minter }) => [["Token", name], ["Supply", supply?.text], ["Decimals", decimals], ["Minter", linked(minter)]],
  offer: ({ left, price, seller, expiresMs }) => [["Offer", `${left.text} for ${price.text}`], ["Seller", link(seller)], ["Expires", time(expiresMs)]],
  lock: ({ amount, from, to, state, expiresMs }) => [["Lock", linked(`${amount.text} from ${from} for ${to}`)], ["State", state], ["Expires", time(expiresMs)]],
};

function draw(rows) {
  // The focus must not vanish with the link that was followed.
  if (document.activeElement.closest("#found")) $("explorer-title").focus();
  $("found").replaceChildren(...rows.filter(([, value]) => value).map((row) => element("li", ...row.map((cell) => element("span", cell)))));
  $("explorer").scrollIntoView({ block: "nearest" });
}

export function drawLastBlocks({ blocks }) {
  wanted = undefined;
  draw(blocks.map(({ height, transactions, finalAtMs }) => [link(height), `${transactions} tx, final at ${time(finalAtMs)}`]));
}

export async function lookUp(address, key) {
  if (!address || !key || $("explorer").hidden) return;
  wanted = $("key").value = key;
  const rowsOf = (found) => {
    if (found.kind === "block") noteBlocks([found]);
    return ROWS[found.kind](found);
  };
  const rows = await ask(`${address}/chain/${encodeURIComponent(heights.get(key) ?? key.replace(/^#(?=\d)/, ""))}`)
    .then(rowsOf, (error) => [["Not shown", error.message]]);
  if (wanted === key) draw(rows);
}
