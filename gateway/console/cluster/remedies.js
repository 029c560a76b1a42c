// The steps of a finding that this console has a button for. The server's wording, with the commands, is shown above them.

/** @type {Record<string, (name: string) => string>} */
const BUTTONS = {
  resume_worker: (name) => `choose Resume for ${name} under Workers`,
  resume_node: (name) => `choose Resume in the menu of ${name} under Machines`,
  drain_node: (name) => `choose Drain in the menu of ${name} under Machines`,
  remove_node: (name) => `choose Remove in the menu of ${name} under Machines`,
};

/**
 * Empty unless all unconditional steps have a button, because taking only a later one could be unsafe.
 * @param {Pick<dfs.RemedyStep, "action" | "targets" | "condition">[]} steps
 */
export function inConsole(steps) {
  const due = steps.filter(({ condition }) => !condition);
  if (!due.length || !due.every(({ action }) => Object.hasOwn(BUTTONS, action))) return "";
  return `In this console: ${due.map(({ action, targets }) => BUTTONS[action](targets[0])).join(", then ")}.`;
}
