// The details of an audit record for people. The server writes them as `name=value` pairs (proto/src/describe.rs).
import { bytes, capitalized, date, exactDuration } from "../../lib/format.js";

const PAIR = /(\w+)=("(?:[^"\\]|\\.)*"|[^\s"]+)(?: |$)/gy;

/** @param {string} name @param {string} value @returns {[string, string]} */
function withUnit(name, value) {
  if (value.startsWith('"')) return [name, value.slice(1, -1)];
  if (value === "true" || value === "false") return [name, value === "true" ? "yes" : "no"];
  // Requests are recorded unchecked, and a larger number is no date.
  if (!/^[1-9]\d{0,14}$/.test(value)) return [name, value];
  if (name.endsWith("_unix_ms")) return [name.slice(0, -"_unix_ms".length), date(value)];
  if (name.endsWith("_ms")) return [name.slice(0, -"_ms".length), exactDuration(value)];
  return name.endsWith("bytes") ? [name.replace(/bytes$/, "size"), bytes(value)] : [name, value];
}

/** Text of another form stays whole, without a label. @param {string} details @returns {[label: string, value: string][]} */
export function detailPairs(details) {
  const pairs = [...details.matchAll(PAIR)];
  if (pairs.map(([whole]) => whole).join("") !== details) return [["", details]];
  const hasLevel = pairs.some(([, name]) => name === "access");
  return pairs
    .filter(([, name]) => !hasLevel || name !== "actions")
    .map(([, name, value]) => withUnit(name, value))
    .map(([name, value]) => [capitalized(name.replaceAll("_", " ")), value]);
}
