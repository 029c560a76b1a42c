// Calls to the gateway. Tokens are in cookies that this code cannot read.
import { withLock } from "./locks.js";
import { Store } from "./state.js";

/** Who is logged in. */
export const account = new Store(/** @type {dfs.PrincipalInfo | null} */ (null));
export const isAdmin = () => account.value?.role === "ROLE_ADMIN";
export const options = { providers: /** @type {string[]} */ ([]), webUrl: "", s3Url: "", s3Region: "" };

export class ApiError extends Error {
  /**
   * `cause` is "metadata_unavailable", "gateway_unreachable" or absent.
   * @param {string} code @param {string} message @param {dfs.Advice & {cause?: string}} [more]
   */
  constructor(code, message, { cause, reason, summary, steps } = {}) {
    super(message, { cause });
    this.code = code;
    this.reason = reason ?? code;
    this.summary = summary;
    this.steps = steps;
  }
}

/** @type {(error: unknown, ...codes: string[]) => boolean} */
export const hasCode = (error, ...codes) => error instanceof ApiError && codes.includes(error.code);

/** For `catch`: these codes become null. @type {(...codes: string[]) => (error: unknown) => null} */
export const ignoring =
  (...codes) =>
  (error) => {
    if (hasCode(error, ...codes)) return null;
    throw error;
  };

/** @param {string} url @param {RequestInit} init */
async function send(url, init) {
  const response = await fetch(url, { ...init, headers: { ...init.headers, "x-dfs-console": "1" } }).catch(() => {
    init.signal?.throwIfAborted();
    throw new ApiError("unavailable", "the gateway cannot be reached: check your connection", {
      cause: "gateway_unreachable",
    });
  });
  if (response.ok) return response;
  // A proxy's error is no problem document.
  const { code, detail, ...more } = await response.json().catch(() => ({}));
  const fallback = response.status >= 500 ? "unavailable" : "invalid_argument";
  throw new ApiError(code ?? fallback, detail ?? `the server answered ${response.status} ${response.statusText}`, more);
}

/** @type {(body: object) => RequestInit} */
const post = (body) => ({ method: "POST", body: JSON.stringify(body) });

/** @param {string} action */
export const session = async (action, form = {}) => (await send(`/session/${action}`, post(form))).json();

/** @type {Promise<unknown> | undefined} */
let renewal;
/** One at a time in all tabs, because a stale refresh token ends the session. */
export function renew() {
  renewal ??= withLock("renew", () => session("refresh")).finally(() => {
    renewal = undefined;
  });
  return renewal;
}

/** @param {string} url @param {RequestInit} init */
export async function request(url, init = {}) {
  const response = await send(url, init).catch(ignoring("unauthenticated"));
  if (response) return response;
  await renew().catch((error) => {
    if (hasCode(error, "unauthenticated")) account.set(null);
    throw error;
  });
  return send(url, init);
}

/**
 * @template {keyof dfs.Methods} M
 * @param {M} method
 * @param {dfs.Methods[M][0]} message
 * @returns {Promise<dfs.Methods[M][1]>}
 */
export async function call(method, message) {
  return (await request(`/api/${method}`, post(message))).json();
}

/**
 * A change that the server refuses if the setting has changed since `seen` was read.
 * @template {keyof dfs.Methods} M
 * @param {M} method
 * @param {dfs.Methods[M][0]} message
 * @param {{position: string}} seen The response that the form shows.
 * @param {{allowShared?: string}} [values] Of the form, which asks for this consent when the server wants it.
 */
export const save = (method, message, { position }, { allowShared } = {}) =>
  call(method, { ...message, mutation: { unchangedSince: position, allowShared: Boolean(allowShared) } });

/** @type {(values: Record<string, string | number | undefined>) => string} */
export const queryString = (values) =>
  Object.entries(values)
    .flatMap(([name, value]) => (value ? [`${name}=${encodeURIComponent(value)}`] : []))
    .join("&");

/** @type {(path: string, version?: string) => string} */
export const contentUrl = (path, version) => `/content?${queryString({ path, version })}`;

/** @param {string} path */
export const downloadUrl = (path) => (path.endsWith("/") ? `/zip?${queryString({ path })}` : contentUrl(path));
