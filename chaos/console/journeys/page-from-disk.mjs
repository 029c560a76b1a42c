// Answers a browser's requests for the page from a folder, under the gateway's own Content Security Policy.
import { createHash } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";

/** Of the console, and of the recipient's page. That page's own document stays the embedded one. */
const ASSETS = /^(\/s)?\/assets\//;

export async function servePageFrom(folder, context, origin) {
  const policyOf = (response) => response.headers.get("content-security-policy");
  const [embedded, asset] = await Promise.all([fetch(origin), fetch(`${origin}/assets/logo.svg`, { method: "HEAD" })]);
  await context.route(
    (url) => ASSETS.test(url.pathname),
    (route) => {
      const path = join(folder, new URL(route.request().url()).pathname.replace(ASSETS, ""));
      const headers = { "content-security-policy": policyOf(asset) };
      return route.fulfill(existsSync(path) ? { path, headers } : { status: 404 });
    },
  );

  const body = readFileSync(join(folder, "index.html"), "utf8");
  const [, importMap] = body.match(/<script type="importmap">(.*?)<\/script>/s);
  const hash = createHash("sha256").update(importMap).digest("base64");
  const headers = { "content-security-policy": policyOf(embedded).replace(/sha256-[^']*/, `sha256-${hash}`) };
  // Chromium does not count a document that came from no address as local.
  await context.grantPermissions(["local-network-access"]);
  await context.route(
    (url) => url.origin === origin && /^\/($|oidc\/)/.test(url.pathname),
    (route) => route.fulfill({ body, headers, contentType: "text/html" }),
  );
}
