// Markdown, from markdown-it's tokens to elements of a fixed list. HTML stays text, and nothing is fetched: an image becomes its
// description.
import { h } from "preact";
import { useMemo } from "preact/hooks";
import MarkdownIt from "../../vendor/markdown-it.js";

/** @import { ComponentChild } from "preact" */
/** @typedef {ReturnType<typeof parser.parse>[number]} Token */

const MAX_CHARACTERS = 256 << 10;
const MAX_TOKENS = 40_000;
/** Rendering is recursive, and emphasis can be nested without end. */
const MAX_DEPTH = 32;
const MAX_URL_LENGTH = 2048;
const PLAIN_TAGS = new Set("p blockquote ul li em strong s table thead tbody tr".split(" "));
const SCHEMES = ["https:", "http:", "mailto:"];

const parser = new MarkdownIt({ html: false, linkify: true });

/** Without a safe, absolute URL it is no link. @param {unknown} url @param {ComponentChild[]} children */
function link(url, children) {
  const parsed = typeof url === "string" && url.length <= MAX_URL_LENGTH && URL.canParse(url) && new URL(url);
  if (!parsed || !SCHEMES.includes(parsed.protocol)) return h("span", null, children);
  return h("a", { href: parsed.href, title: parsed.href, target: "_blank", rel: "noopener noreferrer" }, children);
}

/** @param {Token} token The one that opens it. @param {ComponentChild[]} children @returns {ComponentChild} */
function element(token, children) {
  const { tag } = token;
  if (token.hidden) return children;
  if (tag === "a") return link(token.attrGet("href"), children);
  if (tag === "ol") return h("ol", { start: Number(token.attrGet("start") ?? 1) }, children);
  // The page has the first level.
  if (/^h[1-6]$/.test(tag)) return h(`h${Math.min(6, Number(tag[1]) + 1)}`, { dir: "auto" }, children);
  if (tag === "th" || tag === "td") {
    const side = String(token.attrGet("style")).match(/center|right/)?.[0];
    return h(children.length ? tag : "td", { class: side && `align-${side}` }, children);
  }
  return PLAIN_TAGS.has(tag) ? h(tag, tag === "p" ? { dir: "auto" } : null, children) : children;
}

/** @param {Token} token @returns {ComponentChild} */
function leaf(token) {
  const { type, content } = token;
  if (type === "softbreak") return "\n";
  if (type === "hardbreak") return h("br", null);
  if (type === "hr") return h("hr", null);
  if (type === "code_inline") return h("code", null, content);
  if (type === "fence" || type === "code_block") return h("pre", null, content);
  if (type === "image") return h("span", { class: "markdown-image" }, content ? `Image: ${content}` : "Image");
  return content;
}

/** An item of a task list gets its box. @param {Token} token @param {number} index @param {Token[]} blocks */
function inlineTokens(token, index, blocks) {
  if (token.type !== "inline") return [token];
  const first = token.children?.[0];
  if (first?.type === "text" && blocks[index - 2]?.type === "list_item_open")
    first.content = first.content.replace(/^\[[ x]\] /i, (box) => (box === "[ ] " ? "☐ " : "☑ "));
  return token.children ?? [];
}

/** @param {string} text */
export function markdownNodes(text) {
  const tokens = parser.parse(text.slice(0, MAX_CHARACTERS), {}).flatMap(inlineTokens);
  /** The elements that are open, below the document's own children. @type {{token?: Token, children: ComponentChild[]}[]} */
  const open = [{ children: [] }];
  let tooDeep = 0;
  const close = () => {
    const { token, children } = open[open.length - 1];
    if (!token) return;
    open.pop();
    open[open.length - 1].children.push(element(token, children));
  };
  for (const token of tokens.slice(0, MAX_TOKENS)) {
    if (!token.nesting) open[open.length - 1].children.push(leaf(token));
    else if (tooDeep || (token.nesting > 0 && open.length > MAX_DEPTH)) tooDeep += token.nesting;
    else if (token.nesting > 0) open.push({ token, children: [] });
    else close();
  }
  while (open.length > 1) close();
  return { nodes: open[0].children, isCut: text.length > MAX_CHARACTERS || tokens.length > MAX_TOKENS };
}

/** @param {{text: string}} props */
export function Markdown({ text }) {
  return useMemo(() => {
    const { nodes, isCut } = markdownNodes(text);
    const note = "This is only the beginning. Download the file to see all of it.";
    return [isCut && h("p", { class: "document-note" }, note), h("div", { class: "markdown" }, nodes)];
  }, [text]);
}
