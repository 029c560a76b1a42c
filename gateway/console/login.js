// Logging in, also by an invitation, and logging out.
import { render } from "preact";
import { useEffect, useState } from "preact/hooks";
import { account, call, hasCode, ignoring, options, request, session } from "./lib/api.js";
import { shown } from "./lib/format.js";
import { html } from "./lib/html.js";
import { href, replaceRoute } from "./lib/route.js";
import { useTitle } from "./lib/state.js";
import { field, form } from "./ui/forms.js";
import { notice, skeleton } from "./ui/widgets.js";

const MIN_PASSWORD_LENGTH = 12;
/** A cluster that works answers sooner, so nothing flickers. */
const CONNECTING_MS = 1500;
const RETRY_MS = 3000;
const INVITATION = "invitation";
const ENDED = "This link was used, has expired or was withdrawn: ask your administrator for a new one.";

let formerUser = "";

/** All tabs have the same cookies. A message says whose they are now, and is empty after a logout. */
const otherTabs = new BroadcastChannel("account");
otherTabs.onmessage = ({ data }) => {
  if (!formerUser || data === formerUser) return;
  account.set(null);
  if (data) location.reload();
};

/** Drafts and uploads outlast an expired session, but never pass to another user. */
export async function enter() {
  const user = await call("WhoAmI", {});
  otherTabs.postMessage(user.principalId);
  if (formerUser && formerUser !== user.principalId) return location.reload();
  formerUser = user.principalId;
  forgetInvitation();
  account.set(user);
}

/** @param {boolean} isOutage */
const waiting = (isOutage) => html`
  <main class="login admin-login stack">
    <img src="/assets/logo.svg" alt="" width="44" height="44" />
    <h1>${isOutage ? "Outage" : "Connecting…"}</h1>
    ${isOutage && notice("bad", "The storage cannot be reached right now. This page keeps trying.")}
  </main>`;

/** Goes on with the browser's session, if it has one. An outage is waited out: no login would work either. */
export async function resumeSession() {
  const late = setTimeout(() => render(waiting(false), document.body), CONNECTING_MS);
  for (;;) {
    try {
      return await enter().catch(ignoring("unauthenticated"));
    } catch (error) {
      if (!(error instanceof Error) || error.cause !== "metadata_unavailable") throw error;
      render(waiting(true), document.body);
    } finally {
      clearTimeout(late);
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

export async function logOut() {
  await request("/session/logout", { method: "POST", body: "{}" }).catch(ignoring("unauthenticated"));
  otherTabs.postMessage("");
  location.assign("/");
}

/** @param {boolean} reauthenticate */
export const providerButtons = (reauthenticate) =>
  options.providers.map((provider) =>
    form({
      action: `${reauthenticate ? "Log in again" : "Continue"} with ${provider}`,
      fields: null,
      inline: true,
      async submit() {
        const { url } = await session("begin-oidc", { provider, reauthenticate, returnTo: `/${location.hash}` });
        location.assign(url);
      },
    }),
  );

/** @param {{failure: string}} props */
export function Login({ failure }) {
  useTitle("Log in");
  const byPassword = form({
    action: "Log in",
    fields: [
      field("User name", "user", { required: true, autocomplete: "username", autofocus: true }),
      field("Password", "password", { required: true, type: "password", autocomplete: "current-password" }),
    ],
    submit: ({ user, password }) => session("password", { user: user.trim().toLowerCase(), password }).then(enter),
  });
  return html`
    <main class="login admin-login stack">
      <img src="/assets/logo.svg" alt="" width="44" height="44" />
      <h1>Log in to Distribute</h1>
      ${failure && notice("bad", failure)}
      ${formerUser && notice("warn", "Your session has ended. Log in to go on.")}
      ${providerButtons(false)}${options.providers.length > 0 && html`<p class="divider muted">or</p>`}
      ${byPassword}
      <small>Forgot your password? An administrator can send you a link.</small>
    </main>`;
}

export function newPasswordFields(autofocus = false) {
  const look = { type: "password", required: true, autocomplete: "new-password" };
  return [
    field("New password", "password", { ...look, autofocus }, `At least ${MIN_PASSWORD_LENGTH} characters.`),
    field("Repeat it", "again", look),
  ];
}

/** @param {Record<string, string>} values */
export function newPasswordOf({ password, again }) {
  if (password !== again) throw new Error("the two passwords differ");
  return password;
}

/** The user's only bucket, or else the list of all. @param {string} user */
async function homeOf(user) {
  const { buckets } = await call("ListBuckets", {}).catch(() => ({ buckets: [] }));
  const own = buckets.filter(({ ownerName }) => ownerName === user);
  return own.length === 1 ? href("files", `/${own[0].name}/`) : href("buckets");
}

/** Takes the token out of the address bar and of the history. The tab keeps it, for a reload. */
export function takeInvitation() {
  if (location.hash.startsWith("#invite=")) {
    sessionStorage.setItem(INVITATION, location.hash.slice(1));
    replaceRoute("");
  }
  const link = new URLSearchParams(sessionStorage.getItem(INVITATION) ?? "");
  return link.size && !location.hash ? { token: link.get("invite") ?? "", user: link.get("user") ?? "" } : null;
}

const forgetInvitation = () => sessionStorage.removeItem(INVITATION);

/** Without a password the server only tests the token, and finds fault with the password if it is good. @param {string} user @param {string} token */
const hasEnded = (user, token) =>
  session("password", { user, password: "", invitation: token }).then(
    () => false,
    (error) => hasCode(error, "unauthenticated"),
  );

/** Both come from the link, so `user` may be any text. @param {{user: string, token: string}} props */
export function Invitation({ user, token }) {
  const [isOver, setOver] = useState(/** @type {boolean | undefined} */ (undefined));
  useEffect(() => {
    hasEnded(user, token).then((ended) => {
      if (ended) forgetInvitation();
      setOver(ended);
    });
  }, []);
  useTitle(isOver ? "Invitation" : "Choose a password");
  const choose = form({
    action: "Save and log in",
    fields: [
      field("User name", "user", { value: shown(user), readonly: true, autocomplete: "username" }),
      newPasswordFields(true),
    ],
    async submit(values) {
      await session("password", { user, password: newPasswordOf(values), invitation: token }).catch((error) => {
        if (!hasCode(error, "unauthenticated")) throw error;
        throw new Error(ENDED);
      });
      replaceRoute(await homeOf(user));
      await enter();
    },
  });
  const content = isOver
    ? html`<h1>This invitation has ended</h1>${notice("warn", ENDED)}`
    : html`<h1>Welcome to Distribute</h1><p class="muted">Choose a password for your account.</p>${choose}`;
  return html`
    <main class="login admin-login stack">
      <img src="/assets/logo.svg" alt="" width="44" height="44" />
      ${isOver === undefined ? skeleton() : content}
      <a href="/" onClick=${forgetInvitation}>I have a password already</a>
    </main>`;
}
