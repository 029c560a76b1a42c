// Decodes text whose encoding nothing states.

/** Control characters that no text has. Tabs, line ends, form feeds and the escapes of colored logs are text. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: they are what it looks for
const BINARY = /[^\P{Cc}\t\n\v\f\r\cZ\x1b\u007f-\u009f]/u;

/** What a reader can choose. @type {[encoding: string, label: string][]} */
export const ENCODINGS = [
  ["utf-8", "Unicode (UTF-8)"],
  ["utf-16le", "Unicode (UTF-16)"],
  ["utf-16be", "Unicode (UTF-16, big-endian)"],
  ["windows-1252", "Western European (Windows-1252)"],
  ["windows-1250", "Central European (Windows-1250)"],
  ["iso-8859-2", "Central European (ISO 8859-2)"],
  ["windows-1257", "Baltic (Windows-1257)"],
  ["windows-1251", "Cyrillic (Windows-1251)"],
  ["koi8-r", "Cyrillic (KOI8-R)"],
  ["ibm866", "Cyrillic (DOS 866)"],
  ["windows-1253", "Greek (Windows-1253)"],
  ["windows-1254", "Turkish (Windows-1254)"],
  ["windows-1255", "Hebrew (Windows-1255)"],
  ["windows-1256", "Arabic (Windows-1256)"],
  ["windows-874", "Thai (Windows-874)"],
  ["windows-1258", "Vietnamese (Windows-1258)"],
  ["shift_jis", "Japanese (Shift JIS)"],
  ["euc-jp", "Japanese (EUC-JP)"],
  ["iso-2022-jp", "Japanese (ISO-2022-JP)"],
  ["gb18030", "Chinese, simplified (GB 18030)"],
  ["big5", "Chinese, traditional (Big5)"],
  ["euc-kr", "Korean (EUC-KR)"],
  ["macintosh", "Western European (Mac)"],
];

/**
 * Null: it is no text in this encoding. The text has no byte order mark.
 * @param {Uint8Array} bytes
 * @param {boolean} isHead Whether the file goes on, so that its last character may be cut.
 * @param {string} [chosen] Without it, the encoding is that of the byte order mark, or UTF-8 if that fits, or Windows-1252.
 * @returns {{text: string, encoding: string} | null}
 */
export function decodeText(bytes, isHead = false, chosen = undefined) {
  const marked = { "255,254": "utf-16le", "254,255": "utf-16be" }[bytes.subarray(0, 2).join()];
  const encoding = chosen ?? marked ?? "utf-8";
  try {
    const text = new TextDecoder(encoding, { fatal: !chosen && !marked }).decode(bytes, { stream: isHead });
    return BINARY.test(text) ? null : { text, encoding };
  } catch {
    return decodeText(bytes, isHead, "windows-1252");
  }
}
