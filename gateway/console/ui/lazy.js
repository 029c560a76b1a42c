// Components whose code is loaded when they are first shown.
import { h } from "preact";
import { Store, useStore } from "../lib/state.js";
import { button, emptyState, skeleton } from "./widgets.js";

/** @import { FunctionComponent } from "preact" */

/**
 * @template P
 * @param {() => Promise<FunctionComponent<P>>} load
 * @param {{quiet?: boolean}} options `quiet`: it shows nothing until it is there.
 * @returns {FunctionComponent<P> & {preload: () => void}}
 */
export function lazy(load, { quiet } = {}) {
  const code = new Store(/** @type {FunctionComponent<any> | "failed" | null} */ (null));
  let hasBegun = false;
  const preload = () => {
    if (hasBegun) return;
    hasBegun = true;
    load().then(
      (component) => code.set(component),
      (error) => {
        // A lost connection is no bug.
        if (!/imported module|module script/.test(error.message)) reportError(error);
        code.set("failed");
      },
    );
  };
  /** @param {P} props */
  function Lazy(props) {
    const component = useStore(code);
    preload();
    if (typeof component === "function") return h(component, /** @type {{}} */ (props));
    if (quiet) return null;
    if (!component) return skeleton();
    // Browsers remember that an import has failed.
    const reload = button("Reload", () => location.reload());
    return emptyState("alert", "This could not be loaded", "Check your connection, and reload the page.", reload);
  }
  return Object.assign(Lazy, { preload });
}
