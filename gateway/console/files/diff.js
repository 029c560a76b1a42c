// Line diffs and three-way merges. The library is loaded when the first one is needed.
import { html } from "../lib/html.js";

const TIMEOUT_MS = 2000;
const CONTEXT_LINES = 3;
const MAX_SHOWN_LINES = 2000;

/** The lines that look like the marks of `merge`. @param {string} text */
export const countMarks = (text) => text.match(/^(<{7} yours|={7}$|>{7} theirs)/gm)?.length ?? 0;

/** @param {string} before @param {string} after */
export async function diffView(before, after) {
  await import("diff");
  const patch = Diff.structuredPatch("", "", before, after, "", "", { context: CONTEXT_LINES, timeout: TIMEOUT_MS });
  if (!patch) return html`<p class="padded muted">These versions are too different to compare here.</p>`;
  if (!patch.hunks.length) return html`<p class="padded muted">The content is the same.</p>`;
  const lines = patch.hunks.flatMap((hunk) => [`@ line ${hunk.newStart}`, ...hunk.lines]);
  if (lines.length > MAX_SHOWN_LINES) lines.splice(MAX_SHOWN_LINES, Infinity, "@ further changes are not shown");
  /** @param {string} line */
  const tag = (line) => ({ "+": "ins", "-": "del", " ": "span" })[line[0]] ?? "small";
  return html`<pre class="diff">${lines.map((line) => html`<${tag(line)}>${line[0]} ${line.slice(1)}<//>`)}</pre>`;
}

/** @param {string} text */
const splitLines = (text) => text.match(/[^\n]*\n|[^\n]+/g) ?? [];

/** For each line of `base` that `changed` has kept, its index there. @param {string[]} base @param {string[]} changed */
function keptLines(base, changed) {
  /** @type {Map<number, number>} */
  const kept = new Map([[base.length, changed.length]]);
  let [from, to] = [0, 0];
  for (const { added, removed, count } of Diff.diffArrays(base, changed, { timeout: TIMEOUT_MS }) ?? []) {
    if (added) to += count;
    else if (removed) from += count;
    else for (let line = 0; line < count; line++) kept.set(from++, to++);
  }
  return kept;
}

/** Both edits in one text. Where they touch the same lines, both stay, between marks. @param {[base: string, yours: string, theirs: string]} texts */
export async function merge(...texts) {
  await import("diff");
  const [base, yours, theirs] = texts.map(splitLines);
  const [inYours, inTheirs] = [keptLines(base, yours), keptLines(base, theirs)];
  /** @param {string} text */
  const ended = (text) => (text && !text.endsWith("\n") ? `${text}\n` : text);
  let [merged, starts] = ["", [0, 0, 0]];
  // Lines that both have kept divide the texts into regions, each of which is decided by itself.
  for (let line = 0; line <= base.length; line++) {
    const ends = [line, inYours.get(line) ?? -1, inTheirs.get(line) ?? -1];
    if (ends.includes(-1)) continue;
    const [old, own, other] = [base, yours, theirs].map((lines, side) =>
      lines.slice(starts[side], ends[side]).join(""),
    );
    if (own === old) merged += other;
    else if (other === old || other === own) merged += own;
    else merged += `<<<<<<< yours\n${ended(own)}=======\n${ended(other)}>>>>>>> theirs\n`;
    merged += base[line] ?? "";
    starts = ends.map((end) => end + 1);
  }
  return merged;
}
