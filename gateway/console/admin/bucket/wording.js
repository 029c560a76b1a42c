// What lifecycle rules and policies do, in sentences.
import { bytes, date, plural, shown } from "../../lib/format.js";

/** The files that a lifecycle rule is about. @param {dfs.LifecycleRule} rule */
export function ruleScope({ prefix, largerThan, smallerThan, tags }) {
  const place = prefix.endsWith("/") ? `Files in “${prefix}”` : `Files whose path begins with “${prefix}”`;
  const parts = [
    prefix ? place + (prefix.startsWith("/") ? " (ordinary paths do not begin with a slash)" : "") : "All files",
    largerThan && `larger than ${bytes(largerThan)}`,
    smallerThan && `smaller than ${bytes(smallerThan)}`,
    ...tags.map(({ name, value }) => `tagged ${name}=${value}`),
  ];
  return shown(parts.filter(Boolean).join(", "));
}

/** @param {dfs.LifecycleRule} rule */
export function ruleEffects({ expireDays, expireUnixMs, pastDays, pastKept, abortDays, expireDeleteMarkers }) {
  const except = pastKept ? `, except the newest ${pastKept}` : "";
  const parts = [
    expireDays && `deleted after ${plural(expireDays, "day")}`,
    Number(expireUnixMs) && `deleted from ${date(expireUnixMs)} on`,
    pastDays && `older versions deleted for good after ${plural(pastDays, "day")}${except}`,
    abortDays && `unfinished uploads discarded after ${plural(abortDays, "day")}`,
    expireDeleteMarkers && "delete markers without versions removed",
  ];
  return parts.filter(Boolean).join("; ");
}

/** A policy may have one value in place of any list. @type {(value: any) => any[]} */
const listOf = (value) => [value ?? []].flat();

/** @param {string} text */
function parsed(text) {
  try {
    return JSON.parse(text.trim());
  } catch (error) {
    throw new Error(`the policy is not JSON: ${/** @type {Error} */ (error).message}`);
  }
}

/** One sentence for each statement. Only the server decides whether a policy is valid. @param {string} text */
export function policyStatements(text) {
  return listOf(text.trim() ? parsed(text)?.Statement : []).map((statement) => {
    const { Effect, Principal, Action, Resource, Condition } = statement ?? {};
    const principals = (typeof Principal === "object" ? Object.values(Principal ?? {}) : [Principal]).flatMap(listOf);
    const [denies, isForAll] = [Effect === "Deny", principals.includes("*")];
    const names = principals.map((name) => String(name).replace(/^arn:aws:iam::\d*:user\//, "")).join(", ");
    const everybody = denies ? "Nobody, not even the owner, may" : "Anyone, without logging in, may";
    const who = isForAll ? everybody : `${names} may${denies ? " not" : ""}`;
    const where = listOf(Resource).map((resource) => String(resource).replace("arn:aws:s3:::", ""));
    const when = Condition ? `, if ${JSON.stringify(Condition)}` : "";
    return { denies, sentence: shown(`${who} use ${listOf(Action).join(", ")} on ${where.join(", ")}${when}.`) };
  });
}

/** What begins with the policy `after`, and which bans end. @param {string} before @param {string} after */
export function policyChanges(before, after) {
  const [old, next] = [policyStatements(before), policyStatements(after)];
  /** @type {(these: typeof old, those: typeof old) => typeof old} */
  const without = (these, those) => these.filter((one) => !those.some((other) => other.sentence === one.sentence));
  const lifted = without(old, next).filter(({ denies }) => denies);
  return [
    ...without(next, old).map(({ sentence }) => sentence),
    ...lifted.map(({ sentence }) => `This ban ends, which can open files to others: ${sentence}`),
  ];
}
