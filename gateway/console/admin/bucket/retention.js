// What the form of Object Lock asks for.

/** @param {Record<string, string>} values @returns {Partial<dfs.ObjectLock>} */
export function lockOf({ mode, length, unit }) {
  if (mode === "LOCK_MODE_UNSPECIFIED") return {};
  if (!length) throw new Error("fill in for how long new versions are locked");
  return { mode: /** @type {dfs.LockMode} */ (mode), [unit]: Number(length) };
}
