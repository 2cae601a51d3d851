// A client for the JSON gateway (`/v3/...`) of kvstore and etcd.

import { fromBase64, toBase64 } from "./bytes.js";
import { Permissions } from "./permissions.js";

const CODE_INVALID_ARGUMENT = 3;
const CODE_DEADLINE_EXCEEDED = 4;
const CODE_PERMISSION_DENIED = 7;
const CODE_RESOURCE_EXHAUSTED = 8;
const CODE_UNAVAILABLE = 14;
const CODE_UNAUTHENTICATED = 16;
const CODE_UNKNOWN = 2;
const CODES = { 404: 5, 503: CODE_UNAVAILABLE }; // gRPC codes for HTTP errors without a JSON body
const WHOLE_RANGE = "\0";
const TIMEOUT_MS = 20_000; // longer than a member waits for a leader, and than a failover of `kvstore ui`
const POLL_TIMEOUT_MS = 6000; // for the overview, which waits up to 4 s for frozen members
const SLOWEST_BYTES_PER_MS = 100; // a large request gets more time
const PERMISSIONS_MS = 10_000;

export class ApiError extends Error {
  constructor(code, message) {
    super(message.replace(/^(etcdserver|auth): /, ""));
    this.code = code;
  }

  get isDenied() {
    return this.code === CODE_PERMISSION_DENIED;
  }

  get isUnavailable() {
    return this.code === CODE_UNAVAILABLE || this.code === CODE_DEADLINE_EXCEEDED;
  }

  /** Whether the request certainly had no effect. */
  get isRefusal() {
    return this.isDenied || this.code === CODE_INVALID_ARGUMENT || this.code === CODE_RESOURCE_EXHAUSTED;
  }

  get isCompacted() {
    return this.message.includes("revision has been compacted");
  }

  get needsUser() {
    return (
      this.code === CODE_UNAUTHENTICATED ||
      /user name is empty|invalid auth token|revision of auth store is old/.test(this.message)
    );
  }
}

export class Api {
  #token = "";
  #signingIn = null;
  #permissions = null;

  /** `promptSignIn(reason, signIn)` shows the sign-in form, and resolves once `signIn` succeeds. */
  constructor(promptSignIn) {
    this.promptSignIn = promptSignIn;
    this.user = "";
    this.onReach = () => {}; // called with whether the server is reachable
    this.onUser = () => {}; // called with the user's name after a sign-in
    this.onRevision = () => {}; // called with the revision of each response
  }

  /** Send a unary request. If it needs authentication, prompt the user to sign in and retry. */
  call(path, body = {}, { signal, timeoutMs = TIMEOUT_MS } = {}) {
    return this.#call(`/v3/${path}`, body, signal, timeoutMs);
  }

  /** Fetch the cluster's name and every member's status. */
  overview() {
    return this.#call("/cluster/overview", {}, undefined, POLL_TIMEOUT_MS);
  }

  async #call(path, body, signal, timeoutMs) {
    for (;;) {
      const token = this.#token;
      try {
        const result = await this.#fetchJson(path, JSON.stringify(body), signal, timeoutMs);
        if (result.header?.revision) this.onRevision(Number(result.header.revision));
        return result;
      } catch (error) {
        if (!error.needsUser) throw error;
        await this.#signInAgain(token, error.message);
      }
    }
  }

  async #fetchJson(path, body, signal, timeoutMs) {
    let text = "";
    for await (const piece of this.#exchange(path, body, signal, { timeoutMs })) text += piece;
    return JSON.parse(text);
  }

  /** Send all `requests` on a stream, and yield its responses until `signal` aborts it. */
  async *stream(path, requests, signal) {
    const token = this.#token;
    const body = requests.map((request) => JSON.stringify(request)).join("\n");
    let pieces = [];
    let hasBegun = false;
    try {
      for await (const piece of this.#exchange(`/v3/${path}`, body, signal, { timeoutMs: TIMEOUT_MS, isStream: true })) {
        hasBegun = true;
        const lines = piece.split("\n");
        for (const [i, line] of lines.entries()) {
          pieces.push(line);
          if (i === lines.length - 1) break;
          const text = pieces.join("");
          pieces = [];
          if (!text.trim()) continue;
          const message = JSON.parse(text);
          if (message.error) throw new ApiError(message.error.code ?? message.error.grpc_code, message.error.message);
          yield message.result;
        }
      }
    } catch (error) {
      if (hasBegun || !error.needsUser) throw error;
      await this.#signInAgain(token, error.message);
      yield* this.stream(path, requests, signal);
    }
  }

  /**
   * Send a request, and yield the text of its response as it arrives.
   *
   * It fails after `timeoutMs` without progress, except that a stream may be idle once it has begun.
   */
  async *#exchange(path, body, signal, { timeoutMs, isStream = false }) {
    const headers = { "content-type": "application/json" };
    if (this.#token) headers.authorization = this.#token;
    const stopping = new AbortController();
    const stop = () => stopping.abort();
    signal?.throwIfAborted();
    signal?.addEventListener("abort", stop);
    let timer = setTimeout(stop, timeoutMs + body.length / SLOWEST_BYTES_PER_MS);
    const failed = (error) => {
      throw signal?.aborted ? error : this.#lost();
    };
    try {
      const response = await fetch(path, { method: "POST", headers, body, signal: stopping.signal }).catch(failed);
      this.onReach(true);
      if (!response.ok) throw errorOf(response, await response.text().catch(failed));
      const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
      for (;;) {
        const { done, value } = await reader.read().catch(failed);
        if (done) return;
        clearTimeout(timer);
        if (!isStream) timer = setTimeout(stop, timeoutMs);
        yield value;
      }
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener("abort", stop);
      stop();
    }
  }

  #lost() {
    this.onReach(false);
    return new ApiError(CODE_UNAVAILABLE, "The server is not responding.");
  }

  async #signInAgain(refused, reason) {
    if (this.#token !== refused) return; // the user has already signed in again
    this.#signingIn ??= this.promptSignIn(reason, (name, password) => this.signIn(name, password)).finally(() => {
      this.#signingIn = null;
    });
    await this.#signingIn;
  }

  /** Obtain a token. It is kept only in memory, so a reload requires a new sign-in. */
  async signIn(name, password) {
    const body = JSON.stringify({ name, password });
    this.#token = "";
    const response = await this.#fetchJson("/v3/auth/authenticate", body, undefined, TIMEOUT_MS);
    this.#token = response.token;
    this.user = name;
    this.onUser(name);
  }

  /** Return what the user may do. If that cannot be found out, leave the refusals to the server. */
  permissions() {
    if (!this.user) return Promise.resolve(new Permissions(null));
    if (this.#permissions?.token !== this.#token || Date.now() > this.#permissions.until) {
      const loading = this.#grants().then((grants) => new Permissions(grants), () => new Permissions(null));
      this.#permissions = { loading, token: this.#token, until: Date.now() + PERMISSIONS_MS };
    }
    return this.#permissions.loading;
  }

  async #grants() {
    const { roles = [] } = await this.call("auth/user/get", { name: this.user });
    if (roles.includes("root")) return null;
    const responses = await Promise.all(roles.map((role) => this.call("auth/role/get", { role })));
    return responses.flatMap((response) => response.perm ?? []);
  }

  /** Fetch one member's metrics as text; null if they are not available. */
  async metrics() {
    const response = await fetch("/metrics", { signal: AbortSignal.timeout(POLL_TIMEOUT_MS) }).catch(() => null);
    return response?.ok ? response.text().catch(() => null) : null;
  }

  // --- keys

  /** Read the keys of a range, without values, and their total count. */
  async keys(from, end, { limit = 0, revision = 0, signal } = {}) {
    const request = { ...rangeOf(from, end), keys_only: true, limit, revision };
    return readRange(await this.call("kv/range", request, { signal }));
  }

  async count(from, end, revision = 0) {
    const response = await this.call("kv/range", { ...rangeOf(from, end), count_only: true, revision });
    return Number(response.count ?? 0);
  }

  /** Read one key: `kv` is null if it does not exist, and `asOf` is the response's revision. */
  async get(key, revision = 0) {
    const response = await this.call("kv/range", { key: toBase64(key), revision });
    const kv = response.kvs?.[0];
    return { kv: kv ? readKeyValue(kv) : null, asOf: Number(response.header.revision) };
  }

  async txn(compare, success, failure = []) {
    return this.call("kv/txn", { compare, success, failure });
  }

  /** Find the compaction revision by starting a watch at revision 1, which reports it. */
  async oldestRevision(somewhere) {
    const stopping = new AbortController();
    const watch = { create_request: { key: toBase64(`${somewhere}\0console`), start_revision: 1 } };
    const progress = { progress_request: {} };
    try {
      for await (const message of this.stream("watch", [watch, progress], stopping.signal)) {
        if (message.compact_revision) return Number(message.compact_revision);
        if (!message.created) return 1;
        // If nothing is compacted the server sends no further message, so stop after a short wait.
        setTimeout(() => stopping.abort(), 400);
      }
    } catch (error) {
      if (!stopping.signal.aborted) throw error;
    } finally {
      stopping.abort();
    }
    return 1;
  }
}

function errorOf(response, text) {
  let problem = { code: CODES[response.status] ?? CODE_UNKNOWN, message: text || response.statusText };
  try {
    const body = JSON.parse(text);
    problem = body.error?.code ? body.error : body;
  } catch {
    // Not JSON: use the body as the message.
  }
  return new ApiError(problem.code, problem.message ?? text);
}

/** Return the request fields for [from, end). A null `end` means the end of the keyspace. */
export function rangeOf(from, end) {
  return { key: toBase64(from || WHOLE_RANGE), range_end: toBase64(end ?? WHOLE_RANGE) };
}

export function readRange(response) {
  return {
    keys: (response.kvs ?? []).map(readKeyValue),
    count: Number(response.count ?? 0),
    hasMore: Boolean(response.more),
    asOf: Number(response.header?.revision ?? 0),
  };
}

export function readKeyValue(kv) {
  return {
    key: fromBase64(kv.key),
    value: fromBase64(kv.value),
    created: Number(kv.create_revision ?? 0),
    changed: Number(kv.mod_revision ?? 0),
    version: Number(kv.version ?? 0),
    lease: kv.lease ?? "0",
  };
}

/** A comparison that holds if the key is unchanged since `seen`, which is null for an absent key. */
export const isUnchanged = (key, seen) => ({
  key: toBase64(key),
  target: "MOD",
  result: "EQUAL",
  mod_revision: seen?.changed ?? 0,
});
