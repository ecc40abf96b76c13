// Helpers that change the document only where it differs. This preserves the focus, the selected text and a
// screen reader's position.

/** What to say if a request gets no response. The browser's own words are "Failed to fetch". */
const NO_ANSWER = "The testnet does not answer. It may have shut down.";

/** Returns the JSON of a response. Throws an error with a message for the user. */
export async function ask(address, options) {
  const answer = await fetch(address, options).catch((cause) => Promise.reject(new Error(NO_ANSWER, { cause })));
  if (!answer.ok) throw new Error(await answer.text());
  return answer.json();
}

export const $ = (id) => document.getElementById(id);

export function element(tag, ...children) {
  const made = document.createElement(tag);
  made.append(...children);
  return made;
}

export function setText(target, text) {
  if (target.textContent !== String(text)) target.textContent = text;
}

export function setAttribute(target, name, value) {
  if (target.getAttribute(name) !== String(value)) target.setAttribute(name, value);
}

/** Gives `parent` one `tag` for each item, with one child for each of `cells`. `fill` returns their texts. */
export function setList(parent, items, [tag, ...cells], fill) {
  while (parent.children.length > items.length) parent.lastChild.remove();
  while (parent.children.length < items.length) parent.append(element(tag, ...cells.map((cell) => element(cell))));
  items.forEach((item, index) => {
    const row = parent.children[index];
    fill(item, row, index).forEach((text, cell) => setText(row.children[cell], text));
  });
}
