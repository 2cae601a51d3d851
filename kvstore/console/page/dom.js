// DOM helpers. Strings always become text nodes, and are never parsed as HTML.

/** h("button", { class: "quiet", onclick: save }, "Save") */
export function h(tag, properties = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(properties)) {
    if (value === null || value === undefined || value === false) continue;
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (name === "value") element.value = value;
    else element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...children.flat().filter((child) => child !== null && child !== undefined && child !== false));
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
