// Helia in a web page. browser.js bundles this and calls it. The light constructors bring no bootstrap peers, routers or gateways.

import { withBitswap } from '@helia/bitswap'
import { withLibp2pLight } from '@helia/libp2p'
import { unixfs } from '@helia/unixfs'
import { identify } from '@libp2p/identify'
import { noise } from '@libp2p/noise'
import { ping } from '@libp2p/ping'
import { webRTCDirect } from '@libp2p/webrtc'
import { webSockets } from '@libp2p/websockets'
import { yamux } from '@libp2p/yamux'
import { multiaddr } from '@multiformats/multiaddr'
import { createHeliaLight } from 'helia'
import { CID } from 'multiformats/cid'

const PATIENCE = 600_000

// The bridge's WebRTC library answers no FIN with FIN_ACK, for which Helia waits. docs/guides/ipfs-browsers.md has the same lines.
const send = RTCDataChannel.prototype.send
RTCDataChannel.prototype.send = function (frame) {
  send.call(this, frame)
  if (frame.length <= 3 && /^(2,)?8,0$/.test(frame.join())) {
    setTimeout(() => this.dispatchEvent(new MessageEvent('message', { data: Uint8Array.of(2, 8, 3).buffer })))
  }
}

// A new peer with an empty block store, which can use only the transport of this address.
async function fetchFile (address, cid) {
  const helia = await withBitswap(withLibp2pLight(createHeliaLight(), {
    transports: [address.includes('/webrtc-direct/') ? webRTCDirect({ rtcConfiguration: { iceServers: [] } }) : webSockets()],
    connectionEncrypters: [noise()],
    streamMuxers: [yamux()],
    connectionGater: { denyDialMultiaddr: (to) => !to.toString().startsWith('/ip4/127.0.0.1/') },
    // A busy machine must not count as a dead peer.
    connectionMonitor: { abortConnectionOnPingFailure: false },
    services: { identify: identify({ runOnConnectionOpen: false }), ping: ping() }
  })).start()
  const signal = AbortSignal.timeout(PATIENCE)
  const connection = await helia.libp2p.dial(multiaddr(address), { signal })
  // Helia asks only peers that it has identified, and would hide a failure of that.
  await helia.libp2p.services.identify.identify(connection, { signal })
  const parts = await Array.fromAsync(unixfs(helia).cat(CID.parse(cid), { signal }))
  await helia.stop()
  return new Blob(parts)
}

globalThis.get = async ({ address, cid }) => {
  await fetch('/file', { method: 'PUT', body: await fetchFile(address, cid) })
}
