"""mDNS, AutoNAT and hole punching between the bridge and Kubo. Usage: cases.py [CASE...]

It needs root, KUBO and DFSCTL, and works in the current folder. Each case gets a sandbox of hosts.py.
"""

import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import hosts
from helpers import checked, until
from hosts import PUBLIC, Router, Switch, check_kernel
from programs import PORT, Cluster, Kubo, content

# A relay carries 128 KiB on one connection.
SIZE = 3 << 20
PUBLIC_DHT = "/ipfs/kad/1.0.0"
MDNS = {"Discovery.MDNS.Enabled": True}
CASES_AT_ONCE = 4


def wait(what, check, seconds=90):
    return until(what, check, seconds, 1, AssertionError)


def start_hub(internet, name="hub"):
    """A public Kubo: bootstrap peer, DHT server, AutoNAT server and relay."""
    return Kubo(internet.add(name), {"Routing.Type": "dhtserver", "Internal.Libp2pForceReachability": "public"})


def wait_for_reachability(cluster, state):
    wait(f"AutoNAT to say {state}", lambda: cluster.peers()["reachability"] == state)
    wait("its metric", lambda: cluster.metric("autonat_reachability", f'state="{state}"') == 1)
    assert f" {state} (" in cluster.text("peers")


def serves_dht(hub, cluster):
    return PUBLIC_DHT in hub.identify(cluster.id)["Protocols"]


def exchange_files(kubo, cluster):
    ours, theirs = content("ours", SIZE), content("theirs", SIZE)
    assert kubo.cat(cluster.publish("ours", ours)) == ours
    assert cluster.get(kubo.add(theirs)) == theirs


def mdns_kubo_finds_bridge():
    """The bridge cannot dial, so Kubo must understand its response."""
    lan = Switch("lan", "10.1.0")
    cluster = Cluster(lan.add("site")).start_bridge(mdns="true")
    # Kubo listens on another port than the bridge, so that the rule tells the directions apart.
    cluster.host.drop("output", "meta l4proto { tcp, udp } th dport 4002 ct direction original")
    listen = ["/ip4/0.0.0.0/tcp/4002", "/ip4/0.0.0.0/udp/4002/quic-v1"]
    kubo = Kubo(lan.add("kubo"), MDNS | {"Addresses.Swarm": listen})
    wait("Kubo to connect", lambda: kubo.connections(cluster.id), 30)
    exchange_files(kubo, cluster)


def mdns_bridge_finds_kubo():
    """Kubo cannot dial. The bridge finds it on its second interface, and again after a restart."""
    lan = Switch("lan", "10.1.0")
    site = Switch("other", "10.2.0").add("site")
    cluster = Cluster(lan.plug(site, "eth1"))
    host = lan.add("kubo")
    host.drop("output", f"meta l4proto {{ tcp, udp }} th dport {PORT} ct direction original")
    kubo = Kubo(host, MDNS)
    cluster.start_bridge(mdns="true")
    wait("the bridge to connect", lambda: kubo.connections(cluster.id), 30)
    kubo.stop()
    wait("the connection to end", lambda: not cluster.peer(kubo.id))
    kubo.start()
    wait("the bridge to connect again", lambda: kubo.connections(cluster.id), 30)
    exchange_files(kubo, cluster)
    peer = cluster.peer(kubo.id)
    assert (peer["mdns"], peer["connection"]) == (True, "direct"), peer
    assert "direct,mdns" in cluster.text("peers")
    wait("the metric", lambda: cluster.metric("mdns_peers") == 1)
    wait_for_reachability(cluster, "untested")


def autonat_public():
    """It is connected by QUIC only, which this Kubo refuses to probe."""
    internet = Switch("internet", PUBLIC)
    hub = start_hub(internet)
    cluster = Cluster(internet.add("site")).start_bridge(bootstrap=hub.addresses()[1])
    cid = cluster.publish("ours", content("ours", SIZE))
    wait("the root to be announced", lambda: cluster.json("dht")["announced"] == 1, 40)
    wait_for_reachability(cluster, "public")
    wait("the bridge to serve the DHT", lambda: serves_dht(hub, cluster))
    # With a bootstrap peer, Kubo can reach the bridge before its own Bitswap has started. It then never asks the bridge
    # for a block (https://github.com/ipfs/boxo/pull/1201). So it joins the DHT only when it is ready.
    kubo = Kubo(Router("router", "10.2.0", internet).add("kubo"), {})
    kubo.run("swarm", "connect", *hub.addresses())
    kubo.find(cid, cluster.id)
    assert kubo.cat(cid) == content("ours", SIZE)
    assert cluster.peer(kubo.id)["connection"] == "direct"


def autonat_follows_the_router():
    internet = Switch("internet", PUBLIC)
    hub, router = start_hub(internet), Router("router", "10.1.0", internet)
    cluster = Cluster(router.add("site")).start_bridge(bootstrap=hub.addresses()[0])
    outside = f"/ip4/{router.host.address}/tcp/{PORT}"
    cluster.publish("ours", b"published behind NAT")
    wait_for_reachability(cluster, "private")
    assert outside not in cluster.peers()["addresses"] and not serves_dht(hub, cluster)
    assert cluster.json("dht")["announced"] == 0

    router.forward_port(PORT, cluster.host)
    wait_for_reachability(cluster, "public")
    assert outside in cluster.peers()["addresses"]
    wait("the root to be announced", lambda: cluster.json("dht")["announced"] == 1, 20)
    assert serves_dht(hub, cluster)

    router.close_ports()
    wait_for_reachability(cluster, "private")
    assert outside not in cluster.peers()["addresses"] and not serves_dht(hub, cluster)


def behind_two_nats(blocked=None, nat=hosts.KEEPS_PORTS):
    """The hub, the bridge behind a router with these quirks, and a function that starts a Kubo behind another."""
    internet = Switch("internet", PUBLIC)
    hub = start_hub(internet)
    cluster = Cluster(Router("ours", "10.1.0", internet, nat).add("site"))
    if blocked:
        cluster.host.drop("output", f'oifname "eth0" meta l4proto {blocked}')
    usable = [address for address in hub.addresses() if f"/{blocked}/" not in address]
    cluster.start_bridge(bootstrap=",".join(usable), relays=",".join(usable))
    return hub, cluster, lambda number: kubo_behind_nat(number, internet, hub, usable[:1])


def kubo_behind_nat(number, internet, hub, relays):
    """It has a router of its own, and a reservation at the hub."""
    # Kubo punches only with transports on which a peer has seen it. It takes two addresses for two relays.
    settings = {"Bootstrap": relays, "Swarm.RelayClient.StaticRelays": relays}
    settings["Internal.Libp2pForceReachability"] = "private"
    kubo = Kubo(Router(f"theirs{number}", f"10.2.{number}", internet).add(f"kubo{number}"), settings)

    def is_seen_at_its_port():
        """Kubo sometimes dials its relay before it listens. Then it never learns its address, and punches no holes."""
        connections = wait("Kubo to connect", lambda: hub.connections(kubo.id))
        if any(one["Addr"].split("/")[4] == str(PORT) for one in connections):
            return True
        kubo.stop()
        wait("Kubo to leave", lambda: not hub.connections(kubo.id))
        kubo.start()

    until("Kubo to dial from its port", is_seen_at_its_port, 180)
    wait("Kubo's reservation", lambda: any("p2p-circuit" in one for one in kubo.identify(kubo.id)["Addresses"]))
    return kubo


def assert_punched(cluster, kubo, transport):
    def only_direct():
        addresses = [one["Addr"] for one in kubo.connections(cluster.id)]
        assert addresses and all("p2p-circuit" not in one and f"/{transport}" in one for one in addresses), addresses
        return True

    wait("the relayed connection to end", only_direct, 10)
    assert cluster.peer(kubo.id)["connection"] == "hole_punched", cluster.peers()
    assert "hole-punched" in cluster.text("peers")
    assert cluster.metric("hole_punches_total", "success") >= 1


def punch_both_ways(transport, **quirks):
    """Each side knows only the CID, and comes through the relay."""
    hub, cluster, start_kubo = behind_two_nats(**quirks)
    kubo = start_kubo(1)
    ours, theirs = content("ours", SIZE), content("theirs", SIZE)
    cid = cluster.publish("ours", ours)
    kubo.find(cid, cluster.id)
    assert kubo.cat(cid) == ours
    assert_punched(cluster, kubo, transport)
    assert not serves_dht(hub, cluster)

    # The hole to the first Kubo stays open after a disconnect, so a connection to that one may need no punch.
    kubo = start_kubo(2)
    cid = kubo.add(theirs)
    kubo.run("routing", "provide", cid)
    assert cluster.get(cid) == theirs
    assert_punched(cluster, kubo, transport)


def punch_quic():
    punch_both_ways("udp", blocked="tcp")


def punch_tcp():
    punch_both_ways("tcp", blocked="udp")


def punch_mapped_port():
    punch_both_ways("udp", blocked="tcp", nat=hosts.MAPS_PORTS)


def symmetric_nat_stays_relayed():
    """No hole can be punched, and the operator sees that. The reservation returns after a restart of the relay."""
    hub, cluster, start_kubo = behind_two_nats(nat=hosts.SYMMETRIC)
    kubo = start_kubo(1)
    wait("the reservation", lambda: cluster.metric("relay_reservations") == 1)
    kubo.run("swarm", "connect", f"{hub.addresses()[0]}/p2p-circuit/p2p/{cluster.id}")
    wait("the bridge to give up", lambda: cluster.metric("hole_punches_total", "failure") >= 1)
    assert cluster.peer(kubo.id)["connection"] == "relayed"
    wait_for_reachability(cluster, "private")
    hub.stop()
    wait("the reservation to end", lambda: cluster.metric("relay_reservations") == 0)
    assert not any("p2p-circuit" in address for address in cluster.peers()["addresses"])
    hub.start()
    wait("a new reservation", lambda: cluster.metric("relay_reservations") == 1)


# The longest first.
CASES = [
    autonat_follows_the_router,
    symmetric_nat_stays_relayed,
    punch_quic,
    punch_tcp,
    punch_mapped_port,
    autonat_public,
    mdns_bridge_finds_kubo,
    mdns_kubo_finds_bridge,
]


def in_sandbox(name):
    """Runs a function of this file without the caller's settings, such as a proxy or a bootstrap peer."""
    folder = Path(name).absolute()
    folder.mkdir()
    kept = ["PYTHONPATH", "PYTHONDONTWRITEBYTECODE", "DFSCTL", "KUBO", "SEED", "DFS_TEST_RUN"]
    environment = {key: os.environ[key] for key in kept if key in os.environ}
    environment |= {"HOME": str(folder), "PATH": f"{os.environ['PATH']}:/usr/sbin:/sbin"}
    command = [*hosts.SANDBOX, sys.executable, __file__, "--inside", name]
    begun = time.monotonic()
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True)
    return done, time.monotonic() - begun


def main(names):
    known = [case.__name__ for case in CASES]
    assert set(names) <= set(known), f"the cases are {known}"
    if (done := checked(*hosts.SANDBOX, "true", code=None, text=True)).returncode != 0:
        hosts.lack(f"namespaces cannot be made: {done.stderr.strip()}")
    if (done := in_sandbox(check_kernel.__name__)[0]).returncode != 0:
        print(done.stderr, file=sys.stderr)
        return done.returncode
    failed = 0
    names = names or known
    with ThreadPoolExecutor(CASES_AT_ONCE) as pool:
        for name, (done, seconds) in zip(names, pool.map(in_sandbox, names), strict=True):
            print(f"  {name}: {'FAILED' if done.returncode else 'ok'} after {seconds:.0f} s", flush=True)
            if done.returncode != 0:
                failed = 1
                log = [line for file in Path(name).glob("bridge-*.log") for line in file.read_text().splitlines()]
                print(f"{name}:", *log[-5:], done.stderr, sep="\n", file=sys.stderr)
    return failed


if __name__ == "__main__":
    if sys.argv[1:2] == ["--inside"]:
        hosts.enter_sandbox()
        globals()[sys.argv[2]]()
    else:
        sys.exit(main(sys.argv[1:]))
