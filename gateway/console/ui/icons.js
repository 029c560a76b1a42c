// Line icons on a grid of 24 units.
import { html } from "../lib/html.js";

const SHEET = "M6 3h8l5 5v13H6zM14 3v5h5";
const RING = "M12 3a9 9 0 1 0 .01 0z";
const PATHS = {
  bucket: "M4 6c0-3.5 16-3.5 16 0s-16 3.5-16 0l2 13c.5 2.5 11.5 2.5 12 0l2-13",
  folder: "M3 5h6l2 3h10v11H3z",
  file: SHEET,
  text: `${SHEET}M9 13h7M9 17h5`,
  image: "M4 4h16v16H4zM4 17l5-5 4 4 2-2 5 4M15 8.5h.5",
  video: "M3 5h18v14H3zM10 9l5 3-5 3z",
  audio: "M4 10v4M8 7v10M12 4v16M16 8v8M20 11v2",
  upload: "M12 15V4M7 9l5-5 5 5M4 16v4h16v-4",
  download: "M12 4v11M7 10l5 5 5-5M4 16v4h16v-4",
  link: "M9 15l6-6M11 6l1-1a5 5 0 0 1 7 7l-1 1M13 18l-1 1a5 5 0 0 1-7-7l1-1",
  trash: "M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13",
  edit: "M4 20l1-5L16 4l4 4L9 19zM13 7l4 4",
  plus: "M12 5v14M5 12h14",
  close: "M6 6l12 12M18 6 6 18",
  search: "M10.5 4a6.5 6.5 0 1 0 .01 0zM15.5 15.5 20 20",
  users: "M9 4a3.5 3.5 0 1 0 .01 0zM3 20c0-7 12-7 12 0M16 4.5c3 1 3 5 0 6M18 15c2 1 3 2.5 3 5",
  key: "M8 12a4 4 0 1 0 .01 0zM11 13l9-9M16 8l3 3",
  audit: "M5 3h14v18H5zM9 8h6M9 12h6M9 16h3",
  cluster: "M4 4h16v6H4zM4 14h16v6H4zM8 7h.1M8 17h.1",
  logout: "M10 4H5v16h5M10 12h10M16 8l4 4-4 4",
  ok: `${RING}M8 12l3 3 5-6`,
  alert: `${RING}M12 8v5M12 16.5v.1`,
};

/** @typedef {keyof typeof PATHS} IconName */

/** @param {IconName} name */
export const icon = (name) =>
  html`<svg class="icon icon-${name}" viewBox="0 0 24 24" aria-hidden="true"><path d=${PATHS[name]} /></svg>`;
