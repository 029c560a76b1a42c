// What the form of Object Lock asks for.

/** @param {Record<string, string>} values @param {dfs.ObjectLock} [old] @returns {Partial<dfs.ObjectLock>} */
export function lockOf({ mode, length, unit }, old) {
  if (mode === "LOCK_MODE_UNSPECIFIED") {
    // The old period is filled in already, and ends with its mode.
    if (length && Number(length) !== (unit === "years" ? old?.years : old?.days))
      throw new Error("choose Governance or Compliance to lock new versions, or leave the period empty");
    return {};
  }
  if (!length) throw new Error("fill in for how long new versions are locked");
  return { mode: /** @type {dfs.LockMode} */ (mode), [unit]: Number(length) };
}
