// Maps between revisions and times. etcd does not record revision times, so the UI omits them
// there.

const CODE_NOT_FOUND = 5;
const CODE_UNIMPLEMENTED = 12;

export class Moments {
  #api;
  #isKnown = true;
  #times = new Map();

  constructor(api) {
    this.#api = api;
  }

  /** Whether the server records revision times. */
  get areKnown() {
    return this.#isKnown;
  }

  async #query(body) {
    if (!this.#isKnown) return null;
    try {
      return await this.#api.call("kvstore/times", body);
    } catch (error) {
      if (error.code !== CODE_NOT_FOUND && error.code !== CODE_UNIMPLEMENTED) throw error;
      this.#isKnown = false;
      return null;
    }
  }

  /** The oldest revision that can be read. */
  async oldest() {
    const response = await this.#query({});
    if (response) return Math.max(1, Number(response.compact_revision ?? 1));
    return this.#api.oldestRevision("");
  }

  /** Return the revision that was current at a Unix time in milliseconds; null if unknown. */
  async at(time) {
    const response = await this.#query({ moments: [String(Math.round(time))] });
    return Number(response?.moments?.[0]?.revision ?? 0) || null;
  }

  /** Return a Map from revisions to their times, omitting the unknown ones. */
  async of(revisions) {
    const missing = [...new Set(revisions)].filter((revision) => revision && !this.#times.has(revision)).slice(0, 1000);
    if (missing.length > 0) {
      const response = await this.#query({ revisions: missing.map(String) });
      for (const { revision, unix_ms: time } of response?.revisions ?? []) {
        if (time) this.#times.set(Number(revision), Number(time));
      }
    }
    return this.#times;
  }
}

const clock = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const calendar = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "medium" });

/** Format a time, omitting the date if it is today. */
export function shownTime(time) {
  if (!time) return "";
  const date = new Date(time);
  return (date.toDateString() === new Date().toDateString() ? clock : calendar).format(date);
}
