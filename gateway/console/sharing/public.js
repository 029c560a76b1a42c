// The entries of the server's access report, in words. Every page that says who has access uses these.
import { capitalized } from "../lib/format.js";

const ACTIONS = /** @type {const} */ (["read", "list", "write", "delete"]);
/** @type {[dfs.AccessVerdict, string][]} */
const VERDICTS = [
  ["ACCESS_VERDICT_YES", ""],
  ["ACCESS_VERDICT_CONDITIONAL", " on a condition"],
  ["ACCESS_VERDICT_SOME", " some files"],
];
/** @type {dfs.AccessSource[]} */
const RULES = ["ACCESS_SOURCE_BUCKET_POLICY", "ACCESS_SOURCE_IAM_POLICY", "ACCESS_SOURCE_BUCKET_ACL"];
/** @type {dfs.AccessSource[]} */
const OFFICES = ["ACCESS_SOURCE_OWNER", "ACCESS_SOURCE_ADMINISTRATOR"];

/** @param {dfs.AccessEntry} entry */
export function rightsText(entry) {
  const parts = VERDICTS.map(([verdict, limit]) => {
    const actions = ACTIONS.filter((action) => entry[action] === verdict);
    return actions.length > 0 && actions.join(", ") + limit;
  });
  return capitalized(parts.filter(Boolean).join("; ") || "no access");
}

/** Of the mark of a path that anonymous callers can use. @param {dfs.AccessEntry} entry */
export const publicLabel = (entry) =>
  entry.read === "ACCESS_VERDICT_YES" ? "Public" : `Public: ${rightsText(entry).toLowerCase()}`;

/**
 * The users and groups that a policy or an ACL lets in. Left out is who has only what a wider audience or their group has.
 * @param {dfs.AccessEntry[]} entries
 */
export function admittedByRules(entries) {
  /** @type {(...kinds: dfs.ReaderKind[]) => string[]} */
  const reasonsOf = (...kinds) =>
    entries.filter(({ kind }) => kinds.includes(kind)).flatMap(({ reasons }) => reasons.map(({ summary }) => summary));
  /** @type {Partial<Record<dfs.ReaderKind, string[]>>} */
  const wider = {
    READER_KIND_ALL_USERS: reasonsOf("READER_KIND_PUBLIC"),
    READER_KIND_GROUP: reasonsOf("READER_KIND_PUBLIC", "READER_KIND_ALL_USERS"),
    READER_KIND_USER: reasonsOf("READER_KIND_PUBLIC", "READER_KIND_ALL_USERS", "READER_KIND_GROUP"),
  };
  return entries.filter((entry) => {
    const known = wider[entry.kind];
    return (
      known &&
      ACTIONS.some((action) => entry[action] !== "ACCESS_VERDICT_NO") &&
      !entry.reasons.some(({ source }) => OFFICES.includes(source)) &&
      entry.reasons.some(({ source, denies, summary }) => !denies && RULES.includes(source) && !known.includes(summary))
    );
  });
}
