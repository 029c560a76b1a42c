// Who has access to a bucket, folder or file and from where, and how that is changed.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { confirmEffects } from "../admin/effects.js";
import { call, save } from "../lib/api.js";
import { errorText } from "../lib/format.js";
import { html } from "../lib/html.js";
import { bucketOf, nameOf, parentOf } from "../lib/route.js";
import { reloadViews, useLoad } from "../lib/state.js";
import { form, select } from "../ui/forms.js";
import { menuButton } from "../ui/menu.js";
import { toast, undoToast } from "../ui/overlays.js";
import { picker } from "../ui/picker.js";
import { button, iconButton, notice, userText, whenLoaded } from "../ui/widgets.js";
import { covers } from "./exposure.js";
import { granteeSymbol, isBucket, keepFocus, titledList } from "./items.js";
import { keepFolder } from "./keep-folder.js";
import { AccessReport } from "./report.js";
import { ALL_USERS, EVERYONE, granteeIcon, granteeName, roleEffect, roleName, rolesFor } from "./roles.js";

/** @import { Item } from "./items.js" */
/** @import { Choice } from "../ui/picker.js" */
/** Of a folder or of a bucket. @typedef {dfs.Permission & {path: string}} Grant */

/** @type {(path: string, name: string, actions: number) => dfs.Methods["PreviewChange"][0]} */
const accessChange = (path, name, actions) =>
  isBucket(path)
    ? { shareBucket: { bucket: bucketOf(path), with: name, actions } }
    : { shareFolder: { path, with: name, actions } };

/**
 * `seen`: the list in which an existing grant was changed. `values`: those of the form.
 * @param {string} path @param {string} name @param {number} actions
 */
export async function setAccess(path, name, actions, seen = { position: "0" }, values = {}) {
  const { shareBucket, shareFolder = {} } = accessChange(path, name, actions);
  if (shareBucket) return save("ShareBucket", shareBucket, seen, values);
  const response = await save("ShareFolder", shareFolder, seen, values);
  if (actions) await keepFolder(path);
  return response;
}

/** @type {(bucket: dfs.Bucket | undefined, folders: dfs.FolderGrant[]) => Grant[]} */
export const allGrants = (bucket, folders) => [
  ...(bucket?.permissions.map((permission) => ({ ...permission, path: `/${bucket.name}/` })) ?? []),
  ...folders,
];

/** 0 if there is no such grant. @type {(path: string, name: string) => Promise<number>} */
async function currentAccess(path, name) {
  const grants = isBucket(path)
    ? allGrants(await call("GetBucket", { name: bucketOf(path) }), [])
    : (await call("ListFolderGrants", { path })).grants;
  return grants.find((grant) => grant.path === path && grant.name === name)?.actions ?? 0;
}

/** For those who manage the bucket, and so can undo it. @param {Grant} grant */
export async function revoke({ path, name }) {
  await confirmEffects("Remove access", accessChange(path, name, 0), async () => {
    // The row can be older than the last change, and Undo must not give more than was removed.
    const actions = await currentAccess(path, name).catch(() => 0);
    await setAccess(path, name, 0);
    keepFocus();
    if (actions) undoToast("Access removed", () => setAccess(path, name, actions));
    else toast("Access removed");
  }).catch((error) => toast(errorText(error), true));
  reloadViews();
}

/** @param {Grant} grant @param {number} actions @param {{position: string}} seen */
async function changeAccess({ path, name }, actions, seen) {
  const run = () => setAccess(path, name, actions, seen).then(() => toast("Access changed"));
  await confirmEffects("Change access", accessChange(path, name, actions), run).catch((error) =>
    toast(errorText(error), true),
  );
  reloadViews();
}

/** @param {string} name */
const isAudience = (name) => name === EVERYONE || name === ALL_USERS;

/** @param {string} path @param {string} typed @returns {Promise<Choice[]>} */
async function suggestions(path, typed) {
  const { grantees } = await call("ListGrantees", { bucket: bucketOf(path), prefix: typed });
  const audiences = (isBucket(path) ? [ALL_USERS, EVERYONE] : [ALL_USERS]).filter((name) =>
    [name, granteeName(name)].some((text) => text.toLowerCase().startsWith(typed.toLowerCase())),
  );
  return [...grantees, ...audiences.map((name) => ({ name, group: false }))].map((grantee) => ({
    value: grantee.name,
    icon: granteeIcon(grantee),
    detail: isAudience(grantee.name) ? granteeName(grantee.name) : grantee.group ? "Group" : undefined,
  }));
}

/** @param {string} path @param {{name: string, actions: number}} wanted @param {() => void} close */
function audienceQuestion(path, { name, actions }, close) {
  const isPublic = name === EVERYONE;
  const who = isPublic ? "Anyone who can reach this server, without logging in," : "Every user";
  const title = isPublic ? ["Make the whole bucket ", bucketOf(path), " public?"] : ["Share with all users?"];
  return form({
    action: isPublic ? "Make the whole bucket public" : "Share with all users",
    danger: true,
    cancel: close,
    fields: [
      html`<h3>${title}</h3>`,
      html`<p>${who} will be able to ${roleEffect(actions)}. That holds for <strong>all of ${userText(nameOf(path))}</strong>, also for files that come later.</p>`,
    ],
    submit: (values) => setAccess(path, name, actions, undefined, values).then(close),
  });
}

/** @param {{path: string}} props */
function AddPerson({ path }) {
  // Undefined: it has not asked yet, so the focus is elsewhere.
  const [asked, ask] = useState(/** @type {{name: string, actions: number} | null | undefined} */ (undefined));
  const roles = rolesFor(isBucket(path));
  const [chosen, choose] = useState(roles[0].actions);
  const element = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => {
    const first = element.current?.querySelector("input, button");
    if (asked !== undefined && first instanceof HTMLElement) first.focus();
  }, [asked]);
  if (asked)
    return html`<div ref=${element} key="question" class="share-question">${audienceQuestion(path, asked, () => ask(null))}</div>`;
  const adding = form({
    action: "Add",
    inline: true,
    fields: [
      picker("User or group", "name", {
        choices: (typed) => suggestions(path, typed),
        placeholder: "Type a name",
        required: true,
      }),
      select(
        "Access",
        "actions",
        roles.map(({ actions, name }) => [actions, name]),
      ),
    ],
    async submit(values) {
      const [name, actions] = [values.name.trim(), Number(values.actions)];
      if (!name) throw new Error("type the name of a user or group");
      if (name === EVERYONE && !isBucket(path)) throw new Error("a folder cannot be public: create a link instead");
      if (isAudience(name)) {
        // The form comes back empty after the question.
        choose(roles[0].actions);
        return ask({ name, actions });
      }
      // The name may have a grant already, which this lowers.
      await confirmEffects("Change access", accessChange(path, name, actions), async () => {
        await setAccess(path, name, actions);
        element.current?.querySelector("form")?.reset();
        toast(`Shared with ${name.toLowerCase()}`);
      });
    },
  });
  /** @param {{target: HTMLInputElement}} event */
  const onChange = ({ target }) => target.name === "actions" && choose(Number(target.value));
  return html`
    <div ref=${element} key="form" class="share-group share-add" onChange=${onChange} onReset=${() => choose(roles[0].actions)}>
      ${adding}
      <small aria-live="polite">They will be able to ${roleEffect(chosen)}.</small>
    </div>`;
}

/** @param {Grant} grant @param {{position: string}} seen */
function roleMenu(grant, seen) {
  const { path, name, actions } = grant;
  // More for an audience goes through the form, which asks first.
  if (isAudience(name)) return html`<span class="muted">${roleName(actions)}</span>`;
  const items = () =>
    rolesFor(isBucket(path)).map((role) => ({
      label: role.name,
      checked: role.actions === actions,
      act: () => changeAccess(grant, role.actions, seen),
    }));
  return menuButton(roleName(actions), items, { labeled: true, kind: "quiet" });
}

/** @param {Grant} grant @param {string} path @param {dfs.Bucket} bucket @param {(path: string) => void} [open] @returns {Item} */
function personItem(grant, path, bucket, open) {
  const isInherited = grant.path !== path && covers(grant.path, path);
  const isBelow = grant.path !== path && !isInherited;
  const origin = [isBucket(grant.path) ? "the bucket " : "the folder ", userText(nameOf(grant.path))];
  const below = grant.path.slice(path.length, -1);
  return {
    key: `${grant.name} ${grant.path}`,
    symbol: granteeSymbol(grant),
    title: userText(granteeName(grant.name)),
    details: [
      grant.group && "Group",
      isInherited &&
        (open
          ? html`<button type="button" class="share-origin" title="Change it there" onClick=${() => open(grant.path)}>From ${origin}</button>`
          : ["From ", origin]),
      isBelow && ["Only ", userText(below)],
    ],
    controls: isInherited
      ? html`<span class="muted">${roleName(grant.actions)}</span>`
      : [
          roleMenu(grant, bucket),
          iconButton("close", `Remove ${grant.name}${isBelow ? ` from ${below}` : ""}`, () => revoke(grant)),
        ],
  };
}

/** @param {string} path @param {(path: string) => void} [open] */
const fileNote = (path, open) =>
  notice(
    "info",
    "People get access to whole folders. To share only this file, use a link.",
    open && button(isBucket(parentOf(path)) ? "Share its bucket" : "Share its folder", () => open(parentOf(path))),
  );

/** `open` shows the sharing of another path. @param {{path: string, open?: (path: string) => void}} props */
export function People({ path, open }) {
  const name = bucketOf(path);
  const load = async () => {
    const bucket = await call("GetBucket", { name });
    // Only those who manage a bucket are told its usage.
    const folders = bucket.usage ? (await call("ListFolderGrants", { path: `/${name}/` })).grants : [];
    return { bucket, grants: allGrants(bucket, folders) };
  };
  return whenLoaded(useLoad(load, [name]), ({ bucket, grants }) => {
    if (!bucket.usage)
      return html`<p class="muted">Ask ${userText(bucket.ownerName)}, who owns ${name}, to add people.</p>`;
    /** @param {(grant: Grant) => boolean} isWanted */
    const items = (isWanted) => grants.filter(isWanted).map((grant) => personItem(grant, path, bucket, open));
    return [
      bucket.public && notice("warn", "This bucket is public: it can be used without logging in."),
      path.endsWith("/") ? html`<${AddPerson} path=${path} />` : fileNote(path, open),
      titledList("Shared with", [
        ...items((grant) => grant.path === path),
        ...items((grant) => grant.path !== path && covers(grant.path, path)),
      ]),
      titledList(
        "Shared folders inside",
        items((grant) => grant.path !== path && covers(path, grant.path)),
      ),
      html`<${AccessReport} path=${path} />`,
    ];
  });
}
