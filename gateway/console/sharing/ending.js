// A link lives no longer than the credential with which it was made. This tells the user so beforehand.
import { call } from "../lib/api.js";
import { DAY_MS, date, exactDuration, plural } from "../lib/format.js";

const LIFETIME_DAYS = [1, 7, 30, 90];

/**
 * The links that work now, and would end with a new password.
 * @param {string} [user] Another user, for an administrator. Without it, the caller.
 * @returns {Promise<dfs.LinkInfo[]>}
 */
export async function linksEndedByPassword(user) {
  const { links } = await call("ListLinks", { user });
  return links.filter(({ ended, endsWith }) => !ended && endsWith === "LINK_BINDING_PASSWORD");
}

/**
 * The lifetimes in days that the server would neither shorten nor refuse, with the longest last. 0 is none.
 * @param {dfs.NewLinkTerms | undefined} terms
 * @returns {[number, string][]}
 */
export function expiryChoices(terms, now = Date.now()) {
  const latest = Number(terms?.latestExpiryUnixMs ?? 0);
  const allowedMs = Number(terms?.policy?.maxLifetimeMs ?? 0) || Infinity;
  const loginMs = latest ? latest - now : Infinity;
  const fitting = LIFETIME_DAYS.filter((days) => days * DAY_MS < Math.min(allowedMs, loginMs));
  const longest =
    loginMs < allowedMs
      ? `With this login, ${date(latest)}`
      : allowedMs < Infinity
        ? `In ${exactDuration(allowedMs)}, the longest allowed`
        : "Never";
  return [
    ...fitting.map((days) => /** @type {[number, string]} */ ([days, `In ${plural(days, "day")}`])),
    [allowedMs < Infinity ? allowedMs / DAY_MS : 0, longest],
  ];
}

/** What ends a new link before its expiry. @type {Record<dfs.LinkBinding, string>} */
export const EARLIER_END = {
  LINK_BINDING_UNSPECIFIED: "",
  LINK_BINDING_API_KEY: "The link also ends when you log out.",
  LINK_BINDING_SESSION: "The link also ends when you log out.",
  LINK_BINDING_PASSWORD: "The link also ends if your login password changes.",
  LINK_BINDING_IDENTITY: "The link also ends if your single sign-on account is unlinked.",
};
