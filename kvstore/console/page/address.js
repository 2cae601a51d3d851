// The URL fragments of the UI: #/VIEW, and #/keys/KEY?at=REVISION&show=ASPECT. Pure.

import { encode, shownKey, unescapeKey } from "./bytes.js";

const ASPECTS = ["history", "changes"];

/** Return the fragment for a key (null: none) at a revision (0: now). */
export function addressOf({ key, at = 0, aspect = "" }) {
  const more = new URLSearchParams();
  if (at) more.set("at", at);
  if (aspect) more.set("show", aspect);
  const path = key === null ? "" : `/${encodeURIComponent(shownKey(key)).replaceAll("%2F", "/")}`;
  return `#/keys${path}${more.size ? `?${more}` : ""}`;
}

/** Parse a fragment. People type them, so a `/`, `%` or `?` without a meaning belongs to the key. */
export function readAddress(fragment) {
  const [, path, query = ""] = /^(.*?)(?:\?((?:at|show)=[^?]*))?$/s.exec(fragment);
  const [, view = "", ...rest] = path.split("/");
  const bytes = encode(rest.join("/")).replace(/%([0-9a-f]{2})/gi, (_, hex) => String.fromCharCode(parseInt(hex, 16)));
  const key = unescapeKey(bytes) || null;
  const more = new URLSearchParams(query);
  const [at, aspect] = [Number(more.get("at")), more.get("show")];
  const isKnown = ASPECTS.includes(aspect) && (key !== null || aspect !== "history");
  return { view, key, at: Number.isSafeInteger(at) && at > 0 ? at : 0, aspect: isKnown ? aspect : "" };
}
