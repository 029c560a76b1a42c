// Logging in and out.
import { account, call, ignoring, options, request, session } from "./lib/api.js";
import { html } from "./lib/html.js";
import { useTitle } from "./lib/state.js";
import { field, form } from "./ui/forms.js";
import { notice } from "./ui/widgets.js";

let formerUser = "";

/** Drafts and uploads outlast an expired session, but never pass to another user. */
export async function enter() {
  const user = await call("WhoAmI", {});
  if (formerUser && formerUser !== user.principalId) return location.reload();
  formerUser = user.principalId;
  account.set(user);
}

export async function logOut() {
  await request("/session/logout", { method: "POST", body: "{}" }).catch(ignoring("unauthenticated"));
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
    submit: ({ user, password }) => session("password", { user: user.trim(), password }).then(enter),
  });
  return html`
    <main class="login stack">
      <img src="/assets/logo.svg" alt="" width="44" height="44" />
      <h1>Log in to Distribute</h1>
      ${failure && notice("bad", failure)}
      ${formerUser && notice("warn", "Your session has ended. Log in to go on.")}
      ${providerButtons(false)}${options.providers.length > 0 && html`<p class="divider muted">or</p>`}
      ${byPassword}
    </main>`;
}
