// Finishes a login that the URL carries, and shows the console or the login form.
import { h, render } from "preact";
import { account, options, renew, session } from "./lib/api.js";
import { errorText } from "./lib/format.js";
import { replaceRoute } from "./lib/route.js";
import { useStore } from "./lib/state.js";
import { Invitation, Login, resumeSession, takeInvitation } from "./login.js";
import { Shell } from "./shell.js";
import "./ui/single-clicks.js";

/** Images and downloads cannot retry with a new token, so the cookie is kept fresh. A token lasts 15 minutes. */
const RENEW_MS = 4 * 60_000;

async function finishLogin() {
  const { href, hash, pathname } = location;
  if (hash.startsWith("#code=")) {
    replaceRoute("");
    await session("code", { code: hash.slice("#code=".length) });
  } else if (pathname.startsWith("/oidc/")) {
    replaceRoute("");
    const { returnTo } = await session("finish-oidc", { callbackUrl: href.split("#")[0] });
    replaceRoute(new URL(returnTo, href).hash);
  }
}

let invitation = takeInvitation();
let failure = "";
/** @param {unknown} error */
const remember = (error) => {
  failure = errorText(error);
};
await finishLogin().catch(remember);
await Promise.all([
  session("options").then((found) => Object.assign(options, found), remember),
  // An invitation is for its own user, whoever is logged in.
  invitation || resumeSession().catch(remember),
]);

// If this fails, the next call says why.
const keepFresh = () => account.value?.byLogin && renew().catch(() => {});
keepFresh();
setInterval(keepFresh, RENEW_MS);
addEventListener("hashchange", () => /^#(code|invite)=/.test(location.hash) && location.reload());

function App() {
  const user = useStore(account);
  if (!user) return invitation ? h(Invitation, invitation) : h(Login, { failure });
  [failure, invitation] = ["", null];
  return h(Shell, { user });
}
render(h(App, null), document.body);
