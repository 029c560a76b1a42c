// Narrows the page's Content Security Policy to its assets, because `'self'` also covers the scripts and style sheets that users
// share on this origin. It runs before all other scripts, while the document has no user content.
//
// The server cannot send this policy: behind a proxy it does not know the host, and older Safari matches no `*` with a path.

// A policy cannot name other hosts, such as an IPv6 address.
if (/^[a-z0-9-]+(\.[a-z0-9-]+)*$/.test(location.hostname)) {
  const assets = `${location.origin}/s/assets/`;
  const policy = document.createElement("meta");
  policy.httpEquiv = "Content-Security-Policy";
  policy.content = `script-src ${assets}; style-src ${assets}`;
  document.head.append(policy);
}
