// generate-types.mjs REPOSITORY: prints the TypeScript types of the methods that the console relays, as protobuf's JSON has them.
import { readFileSync } from "node:fs";
import protobuf from "protobufjs";

const repository = process.argv[2];
const root = new protobuf.Root();
root.resolvePath = (_, file) => `${repository}/proto/${file}`;
root.loadSync("dfs/v1/metadata.proto").resolveAll();

const declarations = new Map();

function declare(type) {
  const name = type.fullName.replace(".dfs.v1.", "").replace(".", "");
  if (!declarations.has(name)) {
    declarations.set(name, "");
    const body = type.values
      ? `"${Object.keys(type.values).join('" | "')}"`
      : `{ ${type.fieldsArray.map(member).join("; ")} }`;
    declarations.set(name, `type ${name} = ${body};`);
  }
  return name;
}

function member(field) {
  const scalar = field.type === "bool" ? "boolean" : /64|string|bytes/.test(field.type) ? "string" : "number";
  const type = field.resolvedType ? declare(field.resolvedType) : scalar;
  if (field.map) return `${field.name}: Record<string, ${type}>`;
  if (field.repeated) return `${field.name}: ${type}[]`;
  return `${field.name}${field.partOf || field.resolvedType?.fields ? "?" : ""}: ${type}`;
}

const names = readFileSync(`${repository}/gateway/src/console/methods.txt`, "utf8").trim().split("\n");
const methods = names.map((name) => {
  const method = root.lookupService("dfs.v1.Metadata").methods[name];
  return `${name}: [Sparse<${declare(method.resolvedRequestType)}>, ${declare(method.resolvedResponseType)}];`;
});
console.log(`declare namespace dfs {
type Sparse<T> = { [K in keyof T]?: Sparse<T[K]> };
interface Methods { ${methods.join("\n")} }
${[...declarations.values()].join("\n")}
}`);
