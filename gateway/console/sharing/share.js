// The three ways to share: with users and groups, by a link, and on IPFS.
import { h } from "preact";
import { useState } from "preact/hooks";
import { call, options } from "../lib/api.js";
import { DAY_MS } from "../lib/format.js";
import { html } from "../lib/html.js";
import { bucketOf, keyOf, nameOf } from "../lib/route.js";
import { useLoad } from "../lib/state.js";
import { expirySelect, field, form } from "../ui/forms.js";
import { copyField, formDialog, openDialog, report, toast } from "../ui/overlays.js";
import { badge, button, iconButton, notice, userText, whenLoaded } from "../ui/widgets.js";
import { accessEffect, accessHint, accessName, accessSelect } from "./access.js";

/** @param {string} path */
const publicUrl = (path) => options.webUrl.replace(/\/+$/, "") + path;

/** The names that stand for more than a user or a group. */
const AUDIENCES = new Map([
  ["everyone", "Anyone who can reach this server, without logging in,"],
  ["authenticated", "Every user of this cluster"],
]);

/**
 * A permission covers the whole bucket. So this asks first if less was chosen, or if the name stands for an audience.
 * @param {string} path @param {string} name @param {number} actions
 */
function addPerson(path, name, actions) {
  if (!name) throw new Error("type the name of a user or group");
  const [bucket, isPart] = [bucketOf(path), keyOf(path) !== ""];
  const grant = () => call("ShareBucket", { bucket, with: name, actions });
  if (!isPart && !AUDIENCES.has(name)) return grant();
  const isPublic = name === "everyone";
  const who = AUDIENCES.get(name) ?? userText(name);
  return formDialog(isPublic ? `Make the whole bucket ${bucket} public?` : `Share the whole bucket ${bucket}?`, {
    action: isPublic ? "Make the whole bucket public" : "Share the whole bucket",
    danger: true,
    fields: [
      html`<p>${who} will be able to ${accessEffect(actions)}. That holds for <strong>all of ${bucket}</strong>, also for files that come later.</p>`,
      isPart &&
        notice(
          "warn",
          html`This does not share only ${userText(nameOf(path))}. A link does.`,
          button("Use a link", () => share(path)),
        ),
    ],
    submit: () => grant().then(() => toast(`The bucket ${bucket} is shared with ${name}`)),
  });
}

/** @param {{path: string}} props */
export function People({ path }) {
  const bucket = bucketOf(path);
  /** @param {string} name */
  const remove = (name) => report(call("ShareBucket", { bucket, with: name, actions: 0 }), "Access removed");
  /** @param {dfs.Permission} permission */
  const row = ({ name, group, actions }) => html`
    <li key=${name}>
      <span>${userText(name)} ${group && badge("Group")}</span><small>${accessName(actions)}</small>
      ${iconButton("close", `Remove ${name}`, () => remove(name))}
    </li>`;
  // Only those who manage a bucket are told its usage.
  return whenLoaded(
    useLoad(() => call("GetBucket", { name: bucket }), []),
    (found) =>
      !found.usage
        ? html`<p class="muted">Ask ${userText(found.ownerName)}, who owns ${bucket}, to add people.</p>`
        : [
            html`<p class="muted">People get access to <strong>the whole bucket ${bucket}</strong>.</p>`,
            found.public && notice("warn", "This bucket is public: it can be used without logging in."),
            form({
              action: "Add",
              inline: true,
              fields: [field("User or group", "name", { required: true }), accessSelect()],
              submit: ({ name, actions }) => addPerson(path, name.trim(), Number(actions)),
            }),
            accessHint(),
            html`<ul class="people"><li>${userText(found.ownerName)}<small>Owner</small></li>${found.permissions.map(row)}</ul>`,
          ],
  );
}

/** @param {{path: string}} props */
function Link({ path }) {
  const [url, setUrl] = useState("");
  if (url) return [copyField("Share link", url), html`<p class="muted">Copy it now: it cannot be shown again.</p>`];
  return form({
    action: "Create link",
    fields: [
      html`<p class="muted">Anyone with the link can read this, without an account.</p>`,
      expirySelect(7),
      field("Password (optional)", "password", { type: "password", autocomplete: "new-password" }),
      field("Download limit (optional)", "uses", { type: "number", min: 1 }),
    ],
    async submit({ days, password, uses }) {
      const link = await call("NewLink", { path, lifetimeMs: Number(days) * DAY_MS, password, maxUses: Number(uses) });
      setUrl(publicUrl(link.urlPath));
    },
  });
}

/** @param {string} path */
async function unpublish(path) {
  for (let page = { more: true, searchedTo: "0" }; page.more; ) {
    page = await call("Unpublish", { path, below: path.endsWith("/"), after: page.searchedTo });
  }
}

/** @param {{path: string}} props */
function Publication({ path }) {
  return whenLoaded(
    useLoad(() => call("FindCid", { path }), []),
    ({ cid, current }) => [
      html`<p class="muted">Anyone who knows the CID can read what is published. Copies that others fetch cannot be taken back.</p>`,
      cid && [copyField("CID", cid), copyField("Gateway address", publicUrl(`/ipfs/${cid}`))],
      cid && !current && notice("warn", "This is the CID of an older version."),
      html`<div class="row end">
      ${cid && form({ action: "Unpublish", fields: null, inline: true, submit: () => unpublish(path) })}
      ${form({ action: cid ? "Publish again" : "Publish", fields: null, submit: () => call("PublishPath", { path }) })}
    </div>`,
    ],
  );
}

const WAYS = Object.entries({ Link, People, IPFS: Publication });

/** @param {{path: string}} props */
function Sharing({ path }) {
  const [chosen, choose] = useState(0);
  const buttons = WAYS.map(
    ([name], way) =>
      html`<button type="button" aria-pressed=${way === chosen} onClick=${() => choose(way)}>${name}</button>`,
  );
  return html`<div class="tabs">${buttons}</div>${h(WAYS[chosen][1], { path })}`;
}

/** @type {(path: string) => void} */
export const share = (path) => openDialog(`Share ${nameOf(path)}`, h(Sharing, { path }));
