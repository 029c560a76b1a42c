// The name that a bucket gets for what a person has typed. The rules are those of crates/types/src/path.rs.

const MIN_LENGTH = 3;
const MAX_LENGTH = 63;

/** A valid name stays as it is. Empty if nothing of the text can be used. @param {string} typed */
export function bucketName(typed) {
  const name = typed
    .normalize("NFKD")
    .toLowerCase()
    .replaceAll("ß", "ss")
    .replace(/[\p{M}'’]/gu, "")
    .replace(/[.-]*[^a-z0-9.-][^a-z0-9]*/g, "-")
    .replace(/\.{2,}/g, ".")
    .replace(/^[.-]+/, "")
    .slice(0, MAX_LENGTH)
    .replace(/[.-]+$/, "");
  return name && name.length < MIN_LENGTH ? `${name}-files` : name;
}
