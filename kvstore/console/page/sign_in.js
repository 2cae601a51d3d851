// The sign-in dialog. The credentials are sent to the server and are not stored.

import { h } from "./dom.js";

/** Show the form until `signIn(name, password)` succeeds. */
export function promptSignIn(reason, signIn) {
  return new Promise((resolve) => {
    const message = h("p", { class: "message", role: "alert" }, explained(reason));
    const name = h("input", { id: "name", autocomplete: "username", autocapitalize: "off", spellcheck: "false", required: true });
    const password = h("input", { id: "password", type: "password", autocomplete: "current-password" });
    const submit = async (event) => {
      event.preventDefault();
      try {
        await signIn(name.value, password.value);
      } catch (error) {
        message.textContent = /authentication failed/.test(error.message) ? "Incorrect user name or password." : error.message;
        password.select();
        return;
      }
      dialog.close();
      dialog.remove();
      resolve();
    };
    const dialog = h(
      "dialog",
      { class: "sign-in", "aria-label": "Sign in", oncancel: (event) => event.preventDefault() },
      h("form", { onsubmit: submit }, h("h1", {}, "Sign in"), message, h("label", { for: "name" }, "Name", name), h("label", { for: "password" }, "Password", password), h("button", { class: "main" }, "Sign in")),
    );
    document.body.append(dialog);
    dialog.showModal();
  });
}

const explained = (reason) =>
  /invalid auth token|store is old/.test(reason) ? "Your session has expired. Sign in again to continue." : "This cluster requires authentication.";
