// console.mjs ORIGIN: runs the console's actions without a browser, for a user who agrees to everything. Each line of
// the input is a request in JSON. The response has the text of the questions, and the operation's number for Undo.
import { register } from "node:module";
import { createInterface } from "node:readline";

register("./console-hooks.mjs", import.meta.url);

const origin = process.argv[2];
const nothing = () => {};
const plainFetch = fetch;
let [request, questions] = [{}, []];

function textOf(node) {
  if (Array.isArray(node)) return node.map(textOf).join("");
  if (node?.props) return textOf(node.props.children) + (["li", "p", "small"].includes(node.type) ? "\n" : "");
  return ["string", "number"].includes(typeof node) ? String(node) : "";
}

Object.assign(globalThis, {
  addEventListener: nothing,
  document: { addEventListener: nothing, querySelector: nothing },
  location: { hash: "", origin },
  fetch: (url, init) =>
    plainFetch(origin + url, { ...init, headers: { ...init.headers, origin, cookie: request.cookie } }),
  user: {
    async answer(fields, submit) {
      questions.push(textOf(fields));
      return submit({ name: request.to?.split("/").findLast(Boolean) });
    },
  },
});
// Node has it from version 22.
Promise.withResolvers ??= () => {
  const parts = {};
  parts.promise = new Promise((resolve, reject) => Object.assign(parts, { resolve, reject }));
  return parts;
};
const locks = { request: async (...parameters) => parameters.at(-1)({}) };
Object.defineProperty(globalThis, "navigator", { value: { locks } });

const modules = ["lib/api", "lib/route", "sharing/exposure", "files/actions", "files/listing"];
modules.push(...["lookup", "operation", "run"].map((name) => `files/operations/${name}`));
const page = Object.assign({}, ...(await Promise.all(modules.map((name) => import(`${origin}/assets/${name}.js`)))));

const begun = [];
page.operations.listeners.add(() => begun.push(...page.operations.value.filter((one) => !begun.includes(one))));

async function act({ verb, from, to, operation }) {
  page.account.set(await page.call("WhoAmI", {}));
  page.operations.set([]);
  page.forgetLinks();
  if (verb === "undo") return begun[operation].canUndo && page.undo(begun[operation]);
  if (!(await page.exists(from))) return;
  const entry = page.entryOf(from, from.endsWith("/") ? undefined : await page.liveFile(from));
  if (verb === "delete") return page.remove([entry]);
  return page.parentOf(from) === page.parentOf(to) ? page.rename(entry) : page.move([entry], page.parentOf(to));
}

for await (const line of createInterface(process.stdin)) {
  [request, questions] = [JSON.parse(line), []];
  const number = begun.length;
  await act(request).catch(page.ignoring("permission_denied", "bucket_not_found"));
  console.log(JSON.stringify({ questions: questions.join("\n"), operation: begun.length > number ? number : null }));
}
// Toasts have left timers.
process.exit();
