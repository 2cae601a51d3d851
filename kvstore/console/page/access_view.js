// The Access view: users, their roles, and each role's permissions.

import { fromBase64, prefixEnd, shownKey, shownText } from "./bytes.js";
import { h, table } from "./dom.js";

const PERMISSION_NAMES = { READ: "read", WRITE: "write", READWRITE: "read and write" };

export class AccessView {
  #api;

  constructor(api) {
    this.#api = api;
    this.element = h("div", { class: "page" });
  }

  hide() {}

  async show() {
    this.element.replaceChildren(h("p", { class: "quiet" }, "Loading …"));
    try {
      const status = await this.#api.call("auth/status").catch((error) => ({ problem: error }));
      if (status.problem && !status.problem.isDenied) throw status.problem;
      const { users, roles, isAll } = await this.#names();
      const [userRoles, permissions] = await Promise.all([
        Promise.all(users.map((name) => this.#api.call("auth/user/get", { name }))),
        Promise.all(roles.map((role) => this.#api.call("auth/role/get", { role }))),
      ]);
      const isOn = status.enabled || this.#api.user;
      this.element.replaceChildren(
        isOn ? "" : h("p", { class: "message" }, "Authentication is off: any client that can connect has full access. ", h("code", {}, "kvstorectl auth enable"), " enables it."),
        isAll ? "" : h("p", { class: "quiet" }, "Only your own user and roles are shown. Listing all of them requires the root role."),
        h("h1", {}, "Users"),
        users.length ? table(["User", "Roles"], users.map((name, i) => [shownText(name), shownText((userRoles[i].roles ?? []).join(", ")) || "none"]), "Users") : h("p", { class: "quiet" }, "There are no users."),
        h("h1", {}, "Roles"),
        roles.length ? table(["Role", "Permissions"], roles.map((name, i) => [shownText(name), permissionsOf(name, permissions[i].perm ?? [])]), "Roles") : h("p", { class: "quiet" }, "There are no roles."),
      );
    } catch (error) {
      this.element.replaceChildren(h("p", { class: "message" }, error.message));
    }
  }

  /** List all users and roles or, without the root role, the current user and their roles. */
  async #names() {
    try {
      const [{ users = [] }, { roles = [] }] = await Promise.all([this.#api.call("auth/user/list"), this.#api.call("auth/role/list")]);
      return { users, roles, isAll: true };
    } catch (error) {
      if (!error.isDenied) throw error;
      const { roles = [] } = await this.#api.call("auth/user/get", { name: this.#api.user });
      return { users: [this.#api.user], roles, isAll: false };
    }
  }
}

function permissionsOf(role, permissions) {
  if (role === "root") return "all";
  if (permissions.length === 0) return "none";
  return h("div", {}, permissions.map((grant) => h("div", {}, `${PERMISSION_NAMES[grant.permType ?? "READ"]} `, h("span", { class: "mono" }, rangeName(fromBase64(grant.key), fromBase64(grant.range_end))))));
}

function rangeName(from, end) {
  if (!end) return shownKey(from);
  if (end === "\0") return from === "\0" ? "every key" : `every key from ${shownKey(from)} on`;
  return prefixEnd(from) === end ? `${shownKey(from)}…` : `${shownKey(from)} up to ${shownKey(end)}`;
}
