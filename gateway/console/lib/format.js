// Values as people read and type them. 64-bit numbers come as strings.
import { ApiError, isAdmin } from "./api.js";
import { reworded } from "./errors.js";

/** @typedef {string | number} Numeric */

export const DAY_MS = 86_400_000;

/**
 * Without invisible characters, some of which make a program look like a picture. The joiners U+200C and U+200D stay: Persian,
 * Sinhala and emoji are spelled with them.
 * @param {string} name
 */
export const shown = (name) => name.replace(/[\p{Cc}\u061c\u200b\u200e\u200f\u2028-\u202e\u2060-\u206f]/gu, "\ufffd");

/** @param {Numeric} value */
export const count = (value) => Number(value).toLocaleString("en");

/** @type {(value: Numeric, one: string, many?: string) => string} */
export const plural = (value, one, many = `${one}s`) => `${count(value)} ${Number(value) === 1 ? one : many}`;

/** @param {Numeric} value */
export function bytes(value) {
  const power = Math.min(5, Math.floor(Math.log2(Math.max(1, Number(value))) / 10));
  return power ? `${Number((Number(value) / 1024 ** power).toFixed(1))} ${" KMGTP"[power]}iB` : `${value} B`;
}

/** For a field: the shortest number of units that rounds to this whole amount again. @param {Numeric} amount @param {number} unit */
export function inUnits(amount, unit) {
  const exact = Number(amount) / unit;
  const rounded = Array.from({ length: 16 }, (_, decimals) => Number(exact.toFixed(decimals)));
  return rounded.find((number) => Math.round(number * unit) === Number(amount)) ?? exact;
}

/** @param {Numeric} ms */
export function duration(ms) {
  const units = Object.entries({ day: DAY_MS, hour: 3_600_000, minute: 60_000 });
  const [unit, length] = units.find(([, length]) => Number(ms) >= length) ?? ["second", 1000];
  return plural(Math.round(Number(ms) / length), unit);
}

/** A duration that somebody has set, so it is not rounded: "1 day 12 hours". @param {Numeric} ms */
export function exactDuration(ms) {
  const parts = [];
  let rest = Number(ms);
  for (const [unit, length] of Object.entries({ day: DAY_MS, hour: 3_600_000, minute: 60_000 })) {
    if (rest >= length) parts.push(plural(Math.floor(rest / length), unit));
    rest %= length;
  }
  if (rest || !parts.length) parts.push(plural(rest / 1000, "second"));
  return parts.join(" ");
}

const DATE = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "short" });
/** @param {Numeric} unixMs */
export const date = (unixMs) => (Number(unixMs) ? DATE.format(Number(unixMs)) : "Never");

/** @param {string} text */
export const capitalized = (text) => text.charAt(0).toUpperCase() + text.slice(1);

const PLAIN_WORD = /^[a-z']+(:? |\.?$)/;
const BARE_SUBJECT = /^(?!(it|this|that|there|nothing|nobody) )\S+ (is|has|does|may|knows|logs|runs|still) /;

/**
 * A server's message as a sentence. It may begin with a name, which keeps its case: that is a first word with more than letters,
 * or one that a verb follows.
 * @param {string} text
 */
export const sentenceCase = (text) => (PLAIN_WORD.test(text) && !BARE_SUBJECT.test(text) ? capitalized(text) : text);

/** `NODE_STATE_UP` becomes `Up`. @param {string} value */
export const stateName = (value) =>
  capitalized(
    value
      .replace(/^.*STATE_/, "")
      .replaceAll("_", " ")
      .toLowerCase(),
  );

/** @type {(user: string, byLink: boolean | undefined) => string} */
export const actor = (user, byLink) => (byLink ? `a visitor of ${user}'s link` : user);

/** @param {unknown} error */
export function errorText(error) {
  const isFromServer = error instanceof ApiError && error.cause !== "gateway_unreachable";
  if (isFromServer) return sentenceCase(shown(reworded(error, isAdmin())));
  return sentenceCase(shown(error instanceof Error ? error.message : String(error)));
}

/** @param {dfs.Policy | undefined} policy */
export const policyName = (policy) =>
  policy?.dataShards
    ? `Erasure ${policy.dataShards}+${policy.parityShards}`
    : plural(policy?.target ?? 0, "copy", "copies");

/** @type {<T>(items: T[], value: (item: T) => Numeric | undefined) => number} */
export const sum = (items, value) => items.reduce((total, item) => total + Number(value(item) ?? 0), 0);
