// Asks the server who would gain access to files, and the user whether that is wanted.
import { call, hasCode } from "../../lib/api.js";
import { count, errorText } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { bucketOf } from "../../lib/route.js";
import { ALL_USERS, EVERYONE, granteeName } from "../../sharing/roles.js";
import { icon } from "../../ui/icons.js";
import { userText } from "../../ui/widgets.js";
import { askForm } from "./ask.js";

/** @import { Item } from "./plan.js" */
/** @typedef {{from: string, fromVersion?: string, to: string, renames?: boolean}} Arrival */

/** The server's limit. */
const MAX_ARRIVALS = 128;
/** With a cursor, that is within the gateway's limit for a call. */
const MAX_BATCH_BYTES = 12_000;
const MAX_NAMED = 10;

/** @param {dfs.NewReader} reader */
function describe({ kind, name, path }) {
  if (kind === "READER_KIND_PUBLIC") return granteeName(EVERYONE);
  if (kind === "READER_KIND_IPFS") return "Anyone on IPFS, because this bucket publishes its files";
  if (kind === "READER_KIND_ALL_USERS") return granteeName(ALL_USERS);
  return kind === "READER_KIND_LINK" ? `Anyone with ${name}'s link to ${path.replace(/^\/|\/$/g, "")}` : name;
}

/** Each goes to one bucket, and fits into a call. @param {Arrival[]} arrivals */
function batches(arrivals) {
  /** @type {Arrival[][]} */
  const all = [];
  /** @type {Map<string, {arrivals: Arrival[], bytes: number}>} */
  const open = new Map();
  for (const arrival of arrivals) {
    const bytes = new TextEncoder().encode(JSON.stringify(arrival)).length + 1;
    let batch = open.get(bucketOf(arrival.to));
    if (!batch || batch.arrivals.length === MAX_ARRIVALS || batch.bytes + bytes > MAX_BATCH_BYTES) {
      batch = { arrivals: [], bytes: 0 };
      open.set(bucketOf(arrival.to), batch);
      all.push(batch.arrivals);
    }
    batch.arrivals.push(arrival);
    batch.bytes += bytes;
  }
  return all;
}

/** Those who gain access by all that was added. */
export class Audience {
  /** @type {Set<string>} */
  named = new Set();
  /** Shares that the user may not list. Pages can count the same one, so there are at least so many. */
  more = 0;
  /** Why the server has not said who gains. */
  doubt = "";

  get needsConsent() {
    return Boolean(this.named.size || this.more || this.doubt);
  }

  /** It never fails. @param {Arrival[]} arrivals */
  async add(arrivals) {
    for (const batch of batches(arrivals)) {
      if (!this.doubt) await this.#addPages(batch).catch((error) => this.fail(error));
    }
  }

  /** From a dry run of `RestorePath`. @param {dfs.Methods["RestorePath"][1]} page */
  addRestored({ versions, restored }) {
    // A call can reach an older gateway than the one that has served the page.
    if (!versions && restored) this.doubt = "The gateway is too old to tell.";
    return this.add((versions ?? []).map(({ path, version }) => ({ from: path, fromVersion: version, to: path })));
  }

  /** @param {unknown} error */
  fail(error) {
    this.doubt = hasCode(error, "unimplemented") ? "The cluster is too old to tell." : errorText(error);
  }

  /** @param {Arrival[]} arrivals */
  async #addPages(arrivals) {
    let cursor = "";
    do {
      const page = await call("NewReaders", { arrivals, cursor });
      for (const reader of page.readers) this.named.add(describe(reader));
      this.more = Math.max(this.more, page.more);
      cursor = page.nextCursor;
    } while (cursor);
  }
}

/** @param {Item} item @returns {Arrival[]} */
function arrivalsOf(item) {
  if ("tree" in item) {
    const { tree, from, to } = item;
    return to ? [{ from, to, renames: tree === "move" && bucketOf(from) === bucketOf(to) }] : [];
  }
  if (!("steps" in item)) return [];
  return item.steps
    .filter(({ action }) => action !== "delete" && action !== "purge")
    .map(({ action, from, version, to = from }) => ({
      from,
      fromVersion: version,
      to,
      renames: action === "rename" || action === "folder",
    }));
}

/** @param {Item[]} items */
export async function audienceOf(items) {
  const audience = new Audience();
  await audience.add(items.flatMap(arrivalsOf));
  try {
    for (const item of items) {
      if (!("method" in item) || item.method !== "RestorePath") continue;
      let cursor = "";
      do {
        const page = await call("RestorePath", { ...item.request, dryRun: true, cursor });
        await audience.addRestored(page);
        cursor = page.nextCursor;
      } while (cursor && !audience.doubt);
    }
  } catch (error) {
    audience.fail(error);
  }
  return audience;
}

/** For a dialog. @param {Audience} audience */
export function audienceNote({ named, more, doubt }) {
  const rest = Math.max(named.size - MAX_NAMED, 0) + more;
  return [
    named.size + more > 0 &&
      html`
        <p>That place is shared, so more people will be able to open the files:</p>
        <ul class="problem-list readers">
          ${[...named].slice(0, MAX_NAMED).map((who) => html`<li>${icon("users")}${userText(who)}</li>`)}
          ${rest > 0 && html`<li>${icon("users")}Whoever holds ${count(rest)} more ${rest === 1 ? "share" : "shares"}</li>`}
        </ul>`,
    doubt && html`<p>It is not known who can open what you put there. ${doubt}</p>`,
  ];
}

/** Asks only if somebody gains access, or may. @param {string} title @param {string} action @param {Item[]} items */
export async function acceptsReaders(title, action, items) {
  const audience = await audienceOf(items);
  if (!audience.needsConsent) return true;
  const fields = audienceNote(audience);
  return Boolean(await askForm(`${title}?`, { action: `${action} anyway`, fields, submit: () => true }));
}
