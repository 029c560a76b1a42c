#!/usr/bin/env bash
# Runs the scenario ipfs-browser with WebRTC-direct, on the programs of `WEBRTC=1 make build-chaos`.
#
# It gets a network namespace that leads nowhere, because the WebRTC library joins the mDNS group on every interface. Both the
# library and Chromium want an interface other than loopback to exist.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
cd "$here"
# This run installs what the scenario needs, while there is a network.
env -u CHAOS_FULL bin/chaos run ipfs-browser
CHAOS_WEBRTC=1 exec unshare --map-root-user --net sh -ec '
  ip link add name near type veth peer name far
  ip address add 10.0.0.1/24 dev near
  ip link set lo up
  ip link set near up
  ip link set far up
  ip route add default dev near
  exec bin/chaos run ipfs-browser'
