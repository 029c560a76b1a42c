// Helia in the Chromium that $CHROMIUM names. Each line of its standard input is an order with JSON, and is answered with a line.
//
//   {"address": PEER, "cid": CID, "place": PATH}    a new peer connects, gets a file and leaves: {"seconds": SECONDS}
//   {"close": true}                                 ends the browser: {}

import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import { createInterface } from 'node:readline'
import { build, stop } from 'esbuild'
import { chromium } from 'playwright-core'

const bundle = await build({ entryPoints: [`${import.meta.dirname}/page.js`], bundle: true, write: false })
await stop()

let place
const server = createServer(async (request, response) => {
  if (request.method === 'PUT') await writeFile(place, request)
  response.setHeader('content-type', 'text/html').end()
})
await once(server.listen(0, '127.0.0.1'), 'listening')

const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM,
  args: [
    '--disable-gpu',
    '--disable-quic',
    '--disable-features=WebRtcHideLocalIpsWithMdns,MediaRouter,DialMediaRouteProvider',
    '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'
  ]
})
try {
  const page = await browser.newPage()
  page.on('pageerror', (error) => console.error(error))
  await page.goto(`http://127.0.0.1:${server.address().port}/`)
  await page.addScriptTag({ content: bundle.outputFiles[0].text })
  for await (const line of createInterface({ input: process.stdin })) {
    const order = JSON.parse(line)
    if (order.close) break
    place = order.place
    const begun = performance.now()
    await page.evaluate((order) => globalThis.get(order), order)
    console.log(JSON.stringify({ seconds: (performance.now() - begun) / 1000 }))
  }
} finally {
  await browser.close()
}
console.log('{}')
process.exit(0)
