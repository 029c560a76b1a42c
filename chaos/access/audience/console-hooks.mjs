// Node's module hooks for console.mjs. Modules come from the gateway under test, and only the dialogs are replaced.
const STAND_INS = {
  "/assets/files/operations/ask.js": `
    export const askForm = (title, { fields, submit }) => user.answer(fields, submit);
    export const confirm = async (title, action, fields) => user.answer(fields, () => true);
    export const ask = async (title, body) => user.answer(body(() => {}), () => true);`,
  "/assets/files/operations/collision-dialog.js": `
    export const askCollision = async () => ({ choice: "join", onTaken: "replace" });`,
};
const LIBRARIES = { preact: "preact", "preact/hooks": "hooks", htm: "htm", diff: "diff" };

export function resolve(specifier, context, next) {
  const path = specifier in LIBRARIES ? `/assets/vendor/${LIBRARIES[specifier]}.js` : specifier;
  if (!path.startsWith("http:") && !context.parentURL?.startsWith("http:")) return next(specifier, context);
  return { url: new URL(path, context.parentURL).href, shortCircuit: true };
}

export async function load(url, context, next) {
  if (!url.startsWith("http:")) return next(url, context);
  const source = STAND_INS[new URL(url).pathname] ?? (await (await fetch(url)).text());
  return { format: "module", source, shortCircuit: true };
}
