// Files like those that people store, made from nothing.

/** Runs in the page: hills under a sky, with the sensor noise that makes a camera's files large. */
async function paint({ scene, width, height }) {
  let state = 1 + scene * 7919;
  const random = () => {
    state = (state * 48271) % 2147483647;
    return state / 2147483647;
  };
  const canvas = new OffscreenCanvas(width, height);
  const pen = canvas.getContext("2d");
  const hue = (200 + scene * 47) % 360;
  const sky = pen.createLinearGradient(0, 0, 0, height * 0.7);
  sky.addColorStop(0, `hsl(${hue} 55% 48%)`);
  sky.addColorStop(1, "hsl(35 90% 82%)");
  pen.fillStyle = sky;
  pen.fillRect(0, 0, width, height);
  pen.fillStyle = "#fff6dc";
  pen.arc(width * (0.15 + 0.7 * random()), height * 0.28, height * 0.06, 0, 7);
  pen.fill();
  for (let ridge = 0; ridge < 4; ridge++) {
    const [phase, waves] = [random() * 7, 3 + random() * 6];
    pen.fillStyle = `hsl(${hue - 20 * ridge} 28% ${58 - 13 * ridge}%)`;
    pen.beginPath();
    pen.moveTo(0, height);
    for (let step = 0; step <= 100; step++) {
      const rise = 0.07 * Math.sin(phase + (waves * step) / 100) + 0.012 * random();
      pen.lineTo((width * step) / 100, height * (0.48 + 0.12 * ridge + rise));
    }
    pen.lineTo(width, height);
    pen.fill();
  }
  const image = pen.getImageData(0, 0, width, height);
  const { data } = image;
  for (let at = 0; at < data.length; at += 4) {
    const noise = 24 * (random() - 0.5);
    for (let channel = 0; channel < 3; channel++) data[at + channel] += noise;
  }
  pen.putImageData(image, 0, 0);
  const jpeg = await canvas.convertToBlob({ type: "image/jpeg", quality: 0.92 });
  return new Uint8Array(await jpeg.arrayBuffer()).toBase64();
}

function withSegment(jpeg, marker, content) {
  const head = Buffer.from([0xff, marker, (content.length + 2) >> 8, (content.length + 2) & 0xff]);
  return Buffer.concat([jpeg.subarray(0, 2), head, content, jpeg.subarray(2)]);
}

/** A JPEG with EXIF data. With `orientation` 6 it must be shown turned to the right. Any page can paint it. */
export async function photo(page, { scene = 0, width = 3000, height = 2000, orientation = 1 } = {}) {
  const jpeg = Buffer.from(await page.evaluate(paint, { scene, width, height }), "base64");
  // A big-endian TIFF header, and one directory with the one tag 0x0112.
  const tiff = `4d4d002a00000008 0001 0112 0003 00000001 000${orientation}0000 00000000`.replaceAll(" ", "");
  return withSegment(jpeg, 0xe1, Buffer.concat([Buffer.from("Exif\0\0"), Buffer.from(tiff, "hex")]));
}

/** By name, for `putFiles`. A few scenes repeat, but no two files are equal. */
export async function photos(page, count, { scenes = 6, ...size } = {}) {
  const painted = [];
  for (let scene = 0; scene < Math.min(count, scenes); scene++) painted.push(await photo(page, { scene, ...size }));
  const files = {};
  for (let number = 1; number <= count; number++) {
    const name = `IMG_${String(number).padStart(4, "0")}.jpg`;
    files[name] = withSegment(painted[number % painted.length], 0xfe, Buffer.from(name));
  }
  return files;
}

/** Not embedded, and with a predefined CMap. */
const JAPANESE_FONT = `<< /Type /Font /Subtype /Type0 /BaseFont /HeiseiMin-W3 /Encoding /UniJIS-UCS2-H /DescendantFonts [
  << /Type /Font /Subtype /CIDFontType0 /BaseFont /HeiseiMin-W3 /CIDSystemInfo << /Registry (Adobe) /Ordering (Japan1) /Supplement 2 >>
  /FontDescriptor << /Type /FontDescriptor /FontName /HeiseiMin-W3 /Flags 6 >> >> ] >>`;

/** `pages` has the lines of each page, of which the first is a heading. `script` is JavaScript to run when it opens. */
export function pdf(pages, { script, isJapanese } = {}) {
  const literal = (text) =>
    isJapanese ? `<${Buffer.from(text, "utf16le").swap16().toString("hex")}>` : `(${text.replace(/[\\()]/g, "\\$&")})`;
  const action = script ? `/OpenAction << /S /JavaScript /JS ${literal(script)} >>` : "";
  const objects = [
    `<< /Type /Catalog /Pages 2 0 R ${action} >>`,
    `<< /Type /Pages /Count ${pages.length} /Kids [${pages.map((_, page) => `${4 + 2 * page} 0 R`).join(" ")}] >>`,
    isJapanese ? JAPANESE_FONT : "<< /Type /Font /Subtype /Type1 /BaseFont /Helvetica /Encoding /WinAnsiEncoding >>",
  ];
  for (const [heading, ...lines] of pages) {
    const body = lines.map((line) => `${literal(line)} '`).join(" ");
    const text = `BT /F 24 Tf 72 740 Td ${literal(heading)} Tj /F 11 Tf 18 TL T* ${body} ET`;
    const content = `0.2 0.33 0.85 rg 72 776 451 4 re f 0 g ${text}`;
    const resources = "/MediaBox [0 0 595 842] /Resources << /Font << /F 3 0 R >> >>";
    objects.push(`<< /Type /Page /Parent 2 0 R ${resources} /Contents ${objects.length + 2} 0 R >>`);
    objects.push(`<< /Length ${content.length} >>\nstream\n${content}\nendstream`);
  }
  let [file, table] = ["%PDF-1.4\n", `xref\n0 ${objects.length + 1}\n0000000000 65535 f \n`];
  for (const [index, object] of objects.entries()) {
    table += `${String(file.length).padStart(10, "0")} 00000 n \n`;
    file += `${index + 1} 0 obj\n${object}\nendobj\n`;
  }
  const trailer = `trailer\n<< /Size ${objects.length + 1} /Root 1 0 R >>\nstartxref\n${file.length}\n%%EOF\n`;
  return Buffer.from(file + table + trailer, "latin1");
}

const NOTES = `# Launch plan

We ship in **March**, once the [checklist](https://example.com/checklist) is done.

1. Freeze the \`main\` branch
2. Tell the customers

| task | owner |
|---|---|
| Pricing | Ann |
| Manual | Bob |

> Small steps, every day.
`;

/** An office's folder, for `putFiles`. Word, Excel, PowerPoint and zip files have only the name and size of one. */
export const officeFiles = () => ({
  "Annual report 2025.pdf": pdf([
    ["Annual report 2025", "Revenue grew in every quarter.", "We opened offices in Lisbon and Tampere."],
    ["Outlook", "Next year we expect to hire twelve people."],
  ]),
  "Launch plan.md": NOTES,
  "Customers.csv": Buffer.from("Name;City;Revenue\r\nMüller GmbH;Köln;12400\r\nCafé Noël;Liège;830\r\n", "latin1"),
  "Read me.txt": Buffer.from("\ufeffSaved by Notepad.\r\n", "utf16le"),
  "Budget.xlsx": Buffer.alloc(48_200),
  "Kickoff.pptx": Buffer.alloc(2_310_000),
  "Brand assets.zip": Buffer.alloc(5_870_000),
  "deploy.sh": "#!/bin/sh\nmake install\n",
  "Contracts/Lease 2.docx": Buffer.alloc(31_000),
  "Contracts/Lease 10.docx": Buffer.alloc(33_500),
  "Invoices/2025/Invoice 1042.pdf": pdf([["Invoice 1042", "Total: EUR 1,280.00"]]),
  "Invoices/نامه\u200cها.txt": "سلام\n",
});
