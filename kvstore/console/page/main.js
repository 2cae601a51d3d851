// The entry point: sets up the views, hash routing and keyboard shortcuts.

import { AccessView } from "./access_view.js";
import { addressOf, readAddress } from "./address.js";
import { Api } from "./api.js";
import { shownText } from "./bytes.js";
import { ClientsView } from "./clients_view.js";
import { ClusterView } from "./cluster_view.js";
import { byId, h } from "./dom.js";
import { FeedView } from "./feed_view.js";
import { KeysView } from "./keys_view.js";
import { Live } from "./live.js";
import { Moments } from "./moments.js";
import { Monitor } from "./monitor.js";
import { promptSignIn } from "./sign_in.js";
import { SpaceView } from "./space_view.js";

const api = new Api(promptSignIn);
const live = new Live(api);
const monitor = new Monitor(api);

monitor.listen(() => {
  const { health, problem } = monitor;
  byId("health").hidden = false;
  byId("health").className = problem ? "bad" : health.level;
  byId("cluster-name").textContent = health?.name ?? "";
  const summary = problem ? "Unreachable" : health.summary;
  if (byId("summary").textContent !== summary) byId("summary").textContent = summary; // announce changes only
  if (health) document.title = `${health.name} · kvstore`;
});

api.onReach = (isThere) => {
  byId("reach").textContent = isThere ? "" : "The server is not responding. Retrying …";
};
api.onUser = (name) => {
  byId("user").textContent = shownText(name);
  byId("sign-out").hidden = !name;
  keys.loadPermissions();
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
  cluster: ["Cluster", new ClusterView(api, monitor)],
  clients: ["Clients", new ClientsView(api)],
  space: ["Space", new SpaceView(api)],
  access: ["Access", new AccessView(api)],
};
const links = Object.fromEntries(Object.entries(views).map(([name, [title]]) => [name, h("a", { href: `#/${name}` }, title)]));
byId("views").append(...Object.values(links));
let shown = null;

function route() {
  const { view: name, ...what } = readAddress(location.hash);
  const current = Object.hasOwn(views, name) ? name : "keys";
  const [, view] = views[current];
  if (view !== shown) {
    shown?.hide();
    shown = view;
    byId("view").replaceChildren(view.element);
    for (const link of Object.values(links)) link.removeAttribute("aria-current");
    links[current].setAttribute("aria-current", "page");
  }
  if (view !== keys) {
    view.show();
    return;
  }
  links.keys.href = location.hash || "#/keys"; // return to the same key from other views
  keys.show(what);
}

addEventListener("hashchange", route);
addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || /^(INPUT|TEXTAREA|SELECT)$/.test(event.target.tagName)) return;
  if (document.querySelector("dialog[open]") || shown !== keys) return;
  if (keys.press(event.key)) event.preventDefault();
});
route();
monitor.poll();
keys.tree.place.focus();
