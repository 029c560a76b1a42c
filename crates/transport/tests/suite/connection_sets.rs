//! Several connections to one server: when a pool opens them, and that it closes them.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::extract::ConnectInfo;
use axum::routing::get;
use transport::{CallLoad, ChannelPool, Dialer, ListenLimits, PoolLimits, Role, ServeOptions, TlsListener};

use crate::bench::{self, Cluster, Serving, node, wait};

/// Answers with the caller's port, which names its connection.
async fn port(ConnectInfo(peer): ConnectInfo<SocketAddr>) -> String {
    peer.port().to_string()
}

async fn start(cluster: &Cluster, address: &str) -> Serving {
    let tls = cluster.server(Role::ChunkServer, "n1");
    let listener = TlsListener::bind(address, tls, ListenLimits::default()).await.unwrap();
    bench::start_on(
        listener,
        cluster.client(),
        Router::new().route("/who", get(port)),
        ServeOptions::default(),
    )
}

fn pool(cluster: &Cluster, limits: PoolLimits) -> ChannelPool {
    ChannelPool::with_limits(Dialer::new(cluster.server(Role::Gateway, "g1")), limits)
}

/// Makes so many calls that count as under way, and returns the ports of their connections.
async fn calls(
    pool: &ChannelPool,
    to: SocketAddr,
    count: usize,
    is_small: bool,
) -> (Vec<String>, Vec<CallLoad>) {
    let (mut ports, mut loads) = (Vec::new(), Vec::new());
    for _ in 0..count {
        let (channel, load) = pool.least_busy(&to.to_string(), &node("n1"), is_small).unwrap();
        ports.push(bench::ask_on(channel.channel()).await.unwrap());
        loads.push(load);
    }
    (ports, loads)
}

fn distinct(ports: &[String]) -> usize {
    ports.iter().collect::<BTreeSet<_>>().len()
}

/// Returns when no TCP connection of this machine from one of these ports to `server` is established.
async fn closed(server: SocketAddr, ports: &[String]) {
    let ends =
        |port: &String| format!("{:04X} 0100007F:{:04X} 01", port.parse::<u16>().unwrap(), server.port());
    let is_open = || {
        let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
        ports.iter().any(|port| table.contains(&ends(port)))
    };
    wait(async {
        while is_open() {
            tokio::task::yield_now().await;
        }
    })
    .await;
}

const FOUR: PoolLimits = PoolLimits { per_server: 4, extra: 64, idle: Duration::from_secs(3600) };

#[tokio::test]
async fn large_calls_spread_evenly_and_small_ones_stay_together() {
    let cluster = Cluster::new(1);
    let (server, pool) = (start(&cluster, "127.0.0.1:0").await, pool(&cluster, FOUR));
    let (first, _) = calls(&pool, server.address, 1, false).await;
    let (small, loads) = calls(&pool, server.address, 40, true).await;
    assert_eq!((&small[0], distinct(&small[..32]), distinct(&small)), (&first[0], 1, 2));
    drop(loads);
    let (large, _loads) = calls(&pool, server.address, 8, false).await;
    assert_eq!((distinct(&large), &large[..4]), (4, &large[4..]));
}

#[tokio::test]
async fn extra_connections_are_bounded_for_all_servers_together() {
    let cluster = Cluster::new(1);
    let pool = pool(&cluster, PoolLimits { extra: 4, ..FOUR });
    let (one, two) = (start(&cluster, "127.0.0.1:0").await, start(&cluster, "127.0.0.1:0").await);
    let (to_one, _) = calls(&pool, one.address, 8, false).await;
    assert_eq!((distinct(&to_one), distinct(&calls(&pool, two.address, 8, false).await.0)), (4, 2));
    pool.discard(&one.address.to_string(), &node("n1"));
    closed(one.address, &to_one).await;
    assert_eq!(distinct(&calls(&pool, two.address, 8, false).await.0), 4);
}

#[tokio::test]
async fn all_connections_follow_a_restarted_server_and_end_with_the_pool() {
    let cluster = Cluster::new(1);
    let (server, pool) = (start(&cluster, "127.0.0.1:0").await, pool(&cluster, FOUR));
    let address = server.address;
    let (before, _) = calls(&pool, address, 4, false).await;
    server.stop().await;
    closed(address, &before).await;
    wait(async {
        while tokio::net::TcpListener::bind(address).await.is_err() {
            tokio::task::yield_now().await;
        }
    })
    .await;
    let _server = start(&cluster, &address.to_string()).await;
    let (after, _) = calls(&pool, address, 4, false).await;
    assert_eq!(distinct(&after), 4);
    drop(pool);
    closed(address, &after).await;
}

#[tokio::test]
async fn idle_extra_connections_are_closed_and_busy_ones_stay() {
    let cluster = Cluster::new(1);
    let pool = pool(&cluster, PoolLimits { idle: Duration::from_millis(20), ..FOUR });
    let server = start(&cluster, "127.0.0.1:0").await;
    let (ports, mut loads) = calls(&pool, server.address, 4, false).await;
    let _busy = loads.remove(1);
    drop(loads);
    closed(server.address, &ports[2..]).await;
    let (again, _loads) = calls(&pool, server.address, 5, false).await;
    assert_eq!((&again[0], &again[4]), (&ports[0], &ports[1]));
}
