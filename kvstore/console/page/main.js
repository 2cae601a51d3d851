// The entry point: sets up the views, hash routing and keyboard shortcuts.

import { AccessView } from "./access_view.js";
import { Api } from "./api.js";
import { readKey, shownKey } from "./bytes.js";
import { ClusterView } from "./cluster_view.js";
import { byId, h } from "./dom.js";
import { FeedView } from "./feed_view.js";
import { KeysView } from "./keys_view.js";
import { Live } from "./live.js";
import { Moments } from "./moments.js";
import { promptSignIn } from "./sign_in.js";

const api = new Api(promptSignIn);
const live = new Live(api);

api.onReach = (isThere) => {
  byId("reach").textContent = isThere ? "" : "The server is not responding. Retrying …";
};
api.onUser = (name) => {
  byId("user").textContent = name;
  byId("sign-out").hidden = !name;
};

byId("sign-out").addEventListener("click", () => location.reload()); // reloading discards the in-memory token

const keys = new KeysView(api, live, new Moments(api), (what) => {
  const address = addressOf(what);
  if (location.hash === address) keys.show(what);
  else location.hash = address;
});
const views = {
  keys: ["Keys", keys],
  feed: ["Live", new FeedView(api)],
  cluster: ["Cluster", new ClusterView(api)],
  access: ["Access", new AccessView(api)],
};
const links = Object.fromEntries(Object.entries(views).map(([name, [title]]) => [name, h("a", { href: `#/${name}` }, title)]));
byId("views").append(...Object.values(links));
let shown = null;

/** #/keys/KEY?at=REVISION&show=ASPECT */
function addressOf({ key, at, aspect }) {
  const more = new URLSearchParams();
  if (at) more.set("at", at);
  if (aspect) more.set("show", aspect);
  return `#/keys${key === null ? "" : `/${encodeURIComponent(shownKey(key))}`}${more.size ? `?${more}` : ""}`;
}

function route() {
  const [path, query = ""] = location.hash.split("?", 2);
  const [, name, key = ""] = path.split("/", 3);
  const [, view] = views[name] ?? views.keys;
  if (view !== shown) {
    shown?.hide();
    shown = view;
    byId("view").replaceChildren(view.element);
    for (const link of Object.values(links)) link.removeAttribute("aria-current");
    links[name in views ? name : "keys"].setAttribute("aria-current", "page");
  }
  if (view !== keys) {
    view.show();
    return;
  }
  links.keys.href = location.hash || "#/keys"; // return to the same key from other views
  const more = new URLSearchParams(query);
  keys.show({ key: key ? readKey(decodeURIComponent(key)) : null, at: Number(more.get("at")) || 0, aspect: more.get("show") ?? "" });
}

addEventListener("hashchange", route);
addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || /^(INPUT|TEXTAREA|SELECT)$/.test(event.target.tagName)) return;
  if (document.querySelector("dialog[open]") || shown !== keys) return;
  if (keys.press(event.key)) event.preventDefault();
});
route();
keys.tree.place.focus();
