// The dialog that deletes every key under a prefix, after showing how many there are.

import { prefixEnd, shownKey } from "./bytes.js";
import { counted, h, number, toast } from "./dom.js";
import { removeRange } from "./write.js";

const EXAMPLES = 5;

/** Ask for confirmation, and delete the folder. Resolves when the dialog has closed. */
export function deleteFolder(api, prefix) {
  const end = prefixEnd(prefix);
  const content = h("div", {}, h("p", { class: "quiet" }, "Counting the keys …"));
  const message = h("p", { class: "message", role: "alert" });
  const confirm = h("button", { class: "main danger", disabled: true, onclick: () => remove() }, "Delete");
  const cancel = h("button", { autofocus: true, onclick: () => dialog.close() }, "Cancel");
  const dialog = h("dialog", { class: "ask", "aria-label": "Delete folder" }, h("h1", {}, "Delete ", h("span", { class: "mono wide" }, shownKey(prefix)), "?"), content, message, h("div", { class: "actions" }, h("span", { class: "space" }), cancel, confirm));
  let countedAt = 0;

  async function count() {
    try {
      const listing = await api.keys(prefix, end, { limit: EXAMPLES });
      countedAt = listing.asOf;
      const rest = listing.count - listing.keys.length;
      content.replaceChildren(
        h("p", {}, listing.count ? `This deletes ${counted(listing.count, "key")}, including those in subfolders:` : "This folder has no keys."),
        h("ul", { class: "mono wide" }, listing.keys.map(({ key }) => h("li", {}, shownKey(key))), rest > 0 && h("li", { class: "quiet" }, `and ${number(rest)} more`)),
      );
      confirm.textContent = `Delete ${counted(listing.count, "key")}`;
      confirm.disabled = listing.count === 0;
    } catch (error) {
      message.textContent = error.message;
    }
  }

  async function remove() {
    confirm.disabled = true;
    try {
      const { isDone, deleted } = await removeRange(api, prefix, end, countedAt);
      if (isDone) {
        toast(`Deleted ${counted(deleted, "key")}.`);
        dialog.close();
        return;
      }
      message.textContent = "Nothing was deleted: a key in this folder was written since it was counted. This is the new count.";
    } catch (error) {
      message.textContent = error.isUnavailable ? `${error.message} The keys may still have been deleted.` : `Nothing was deleted: ${error.message}`;
    }
    cancel.focus();
    await count();
  }

  document.body.append(dialog);
  dialog.showModal();
  count();
  return new Promise((resolve) => dialog.addEventListener("close", resolve)).then(() => dialog.remove());
}
