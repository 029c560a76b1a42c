// Names for "Keep both", and names that people take for the same. This file is pure.

/** A folder and a file with one name count as the same too. @param {string} name */
export const folded = (name) => name.replace(/\/$/, "").normalize("NFC").toLowerCase();

/** `a/report.pdf` becomes `a/report (2).pdf`, and `a/2026.1/` becomes `a/2026.1 (2)/`. @param {string} path @param {number} number */
export function numbered(path, number) {
  const end = path.match(/\/$|(?<=[^/])(\.tar)?\.[^./ ]{1,10}$/)?.index ?? path.length;
  return `${path.slice(0, end)} (${number})${path.slice(end)}`;
}

const MAX_NUMBER = 1000;

/** @param {string} path @param {(path: string) => Promise<unknown> | unknown} isTaken */
export async function freePath(path, isTaken) {
  for (let number = 2; number <= MAX_NUMBER; number++) {
    if (!(await isTaken(numbered(path, number)))) return numbered(path, number);
  }
  throw new Error("too many files have this name with a number: rename it first");
}

/** @param {string} typed */
export function checkedName(typed) {
  const name = typed.trim();
  if (!name) throw new Error("type a name");
  if (name.includes("/")) throw new Error("a name cannot have a slash");
  if (name === "." || name === "..") throw new Error("a name cannot be . or ..");
  return name;
}
