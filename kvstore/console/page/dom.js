// DOM helpers. Strings always become text nodes, and are never parsed as HTML.

/** h("button", { onclick: save }, "Save") */
export function h(tag, properties = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(properties)) {
    if (value === null || value === undefined || value === false) continue;
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (name === "value") element.value = value;
    else element.setAttribute(name, value === true ? "" : value);
  }
  for (const child of children.flat()) if (child !== null && child !== undefined && child !== false) element.append(child);
  return element;
}

export const byId = (id) => document.getElementById(id);

/** Build a table with headings. Each cell is a string or an element. */
export function table(headings, rows, name) {
  return h(
    "div",
    { class: "table-frame" },
    h(
      "table",
      { "aria-label": name },
      h("thead", {}, h("tr", {}, headings.map((heading) => h("th", { scope: "col" }, heading)))),
      h("tbody", {}, rows.map((cells) => h("tr", {}, cells.map((cell, i) => h("td", { "data-heading": headings[i] }, cell))))),
    ),
  );
}

export const number = (value) => Number(value).toLocaleString("en");

/** counted(2, "key") is "2 keys". */
export const counted = (count, singular, many = `${singular}s`) => `${number(count)} ${count === 1 ? singular : many}`;

export function duration(seconds) {
  const [unit, length] = [["days", 86_400], ["h", 3600], ["min", 60]].find(([, size]) => seconds >= 2 * size) ?? ["s", 1];
  return `${number(Math.round(seconds / length))} ${unit}`;
}

/** Turn the tokens of `syntax.js` into nodes. */
export const colored = (tokens) => tokens.map(([kind, text]) => (kind ? h("span", { class: `syntax-${kind}` }, text) : text));

/** Put text on the clipboard, and report the outcome. */
export async function copy(text, done) {
  try {
    if (navigator.clipboard) await navigator.clipboard.writeText(text);
    else copyByEvent(text);
    toast(done);
  } catch {
    toast("The browser denied access to the clipboard.", { isBad: true });
  }
}

/** The only way on a page without TLS that is not on localhost. */
function copyByEvent(text) {
  const fill = (event) => {
    event.clipboardData.setData("text/plain", text);
    event.preventDefault();
  };
  document.addEventListener("copy", fill);
  const isCopied = document.execCommand("copy");
  document.removeEventListener("copy", fill);
  if (!isCopied) throw new Error("not copied");
}

export function size(bytes) {
  if (bytes < 1024) return `${bytes} B`;
  const units = ["KiB", "MiB", "GiB", "TiB"];
  let value = bytes / 1024;
  let i = 0;
  while (value >= 1024 && i < units.length - 1) {
    value /= 1024;
    i += 1;
  }
  return `${value.toFixed(value < 9.95 ? 1 : 0)} ${units[i]}`;
}

let clearing = 0;

/** Show a toast for a few seconds. Screen readers announce it too. */
export function toast(text, { isBad = false } = {}) {
  const place = byId("toast");
  place.textContent = text;
  place.className = isBad ? "bad shown" : "shown";
  clearTimeout(clearing);
  clearing = setTimeout(() => (place.className = ""), isBad ? 9000 : 4000);
}
