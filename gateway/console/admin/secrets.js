// The dialogs that show a new key, this once.
import { options } from "../lib/api.js";
import { html } from "../lib/html.js";
import { copyText } from "../lib/insecure-context.js";
import { copyField, openDialog, report } from "../ui/overlays.js";
import { tabPanels } from "../ui/tabs.js";
import { button, notice } from "../ui/widgets.js";
import { textArea } from "./fields.js";
import { clientSettings } from "./s3-settings.js";

const once = () => notice("warn", "Copy this now: it cannot be shown again.");

/** @type {(title: string, apiKey: string, next?: import("../lib/html.js").Children) => void} */
export const showApiKey = (title, apiKey, next) => openDialog(title, [copyField("API key", apiKey), once(), next]);

/** @param {ReturnType<typeof clientSettings>["aws"]} settings */
function settingsPanel({ file, lines, command, caFlag }) {
  const text = `${lines.join("\n")}\n`;
  const copy = () => report(copyText(text), "Copied");
  const aboutCa = `If the certificate is not trusted, ask an administrator for the file of its CA, and add ${caFlag} FILE.`;
  return html`
    ${textArea(`Add this to ${file}`, "", text, { readonly: true, rows: lines.length + 1, wrap: "off" })}
    <div class="row end">${button("Copy settings", copy, { icon: "copy" })}</div>
    ${copyField("Then try", command)}
    ${options.s3Url.startsWith("https:") && html`<small>${aboutCa}</small>`}`;
}

/** @param {dfs.S3KeyInfo} key */
export function showS3Key(key) {
  const { aws, rclone } = clientSettings(key, options);
  const plain = [
    copyField("Access key", key.accessKey),
    copyField("Secret key", key.secretKey),
    copyField("Endpoint", options.s3Url),
    copyField("Region", options.s3Region),
  ];
  const panels = { Key: plain, aws: settingsPanel(aws), rclone: settingsPanel(rclone) };
  openDialog("Key created", [once(), tabPanels("Settings for", panels)], { wide: true });
}
