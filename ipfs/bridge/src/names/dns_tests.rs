//! Domains with a DNSLink: a small DNS server runs on this machine, and the bridge asks it.

use std::net::SocketAddr;
use std::time::Duration;

use dfs_types::ErrorCode;
use hickory_resolver::proto::op::{Message, ResponseCode};
use hickory_resolver::proto::rr::rdata::TXT;
use hickory_resolver::proto::rr::{RData, Record};
use libp2p::PeerId;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;

use super::{Names, dns};
use crate::addresses::Reach;
use crate::network::Network;

const CID: &str = "bafybeiczsscdsbs7ffqz55asqdf3smv6klcw3gofszvwlyarci47bgf354";

/// What the server knows: names with their TXT records. The last column is where the domain leads. CID stands for a real one.
const RECORDS: &[(&str, &[&str], Option<&str>)] = &[
    ("_dnslink.site.example", &["dnslink=/ipfs/CID/docs/"], Some("/ipfs/CID/docs")),
    ("_dnslink.my_site.example", &["dnslink=/ipfs/CID"], Some("/ipfs/CID")),
    ("_dnslink.chain.example", &["dnslink=/ipns/site.example/en"], Some("/ipfs/CID/docs/en")),
    ("_dnslink.circle.example", &["dnslink=/ipns/circle.example"], None),
    // A server gives them in any order.
    ("_dnslink.several.example", &["dnslink=/ipfs/CID/b", "dnslink=/ipfs/CID/a"], Some("/ipfs/CID/a")),
    // One that is right counts, whatever else is there.
    (
        "_dnslink.mixed.example",
        &["v=spf1 -all", "dnslink=/btih/0a", "dnslink=/ipfs/0a", "dnslink=/ipfs/CID"],
        Some("/ipfs/CID"),
    ),
    ("_dnslink.wrong.example", &["dnslink=/ipfs/0a", "dnslink=/ipns/nobody", "dnslink=CID", "CID"], None),
    ("_dnslink.empty.example", &[], None),
    // Records of the domain itself do not count. Other programs for IPFS do not read them any more either.
    ("direct.example", &["dnslink=/ipfs/CID"], None),
];

/// Starts the server. It gives this code for names that it does not know, and ends when the task is dropped.
async fn serve(unknown: ResponseCode) -> (SocketAddr, JoinSet<()>) {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    let mut serving = JoinSet::new();
    serving.spawn(async move {
        let mut question = [0; 512];
        loop {
            let (length, from) = socket.recv_from(&mut question).await.unwrap();
            socket.send_to(&answer(&question[..length], unknown), from).await.unwrap();
        }
    });
    (address, serving)
}

fn answer(question: &[u8], unknown: ResponseCode) -> Vec<u8> {
    let mut message = Message::from_vec(question).unwrap().into_response();
    let name = message.queries[0].name().clone();
    let asked = name.to_ascii();
    match RECORDS.iter().find(|(known, ..)| asked.strip_suffix('.') == Some(*known)) {
        Some((_, texts, _)) => {
            for text in *texts {
                let text = text.replace("CID", CID);
                // DNS has long texts in several pieces.
                let pieces = TXT::try_new(text.as_bytes().chunks(40)).unwrap();
                message.add_answer(Record::from_rdata(name.clone(), 60, RData::TXT(pieces)));
            }
        }
        None => message.metadata.response_code = unknown,
    }
    message.to_vec().unwrap()
}

/// Asks only this server, and waits so long for its answer.
fn names_by(server: SocketAddr, patience: Duration) -> Names {
    let (config, mut options) = dns(&[server], Reach::Machine);
    (options.timeout, options.attempts) = (patience, 0);
    let (network, _) = Network::new(PeerId::random());
    Names::new(network, (config, options)).unwrap()
}

#[tokio::test]
async fn a_domain_leads_where_its_dnslink_says() {
    let (server, _serving) = serve(ResponseCode::NXDomain).await;
    let names = names_by(server, Duration::from_secs(30));
    for (name, _, leads_to) in RECORDS {
        let domain = name.trim_start_matches("_dnslink.");
        let expected = leads_to.map(|path| path.replace("CID", CID));
        assert_eq!(names.resolve(domain).await.unwrap(), expected, "{domain}");
    }
    assert_eq!(names.resolve("unknown.example").await.unwrap(), None);
}

/// Otherwise somebody would take a page for deleted because DNS has a bad minute.
#[tokio::test]
async fn a_dns_server_that_fails_is_no_domain_without_content() {
    let (broken, _serving) = serve(ResponseCode::ServFail).await;
    let failed = names_by(broken, Duration::from_secs(30)).resolve("unknown.example").await.unwrap_err();
    assert_eq!(failed.code, ErrorCode::Unavailable);

    let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let names = names_by(silent.local_addr().unwrap(), Duration::from_millis(300));
    assert_eq!(names.resolve("site.example").await.unwrap_err().code, ErrorCode::Unavailable);
    let mut question = [0; 512];
    let (length, _) = silent.recv_from(&mut question).await.unwrap();
    let question = Message::from_vec(&question[..length]).unwrap();
    assert_eq!(question.queries[0].name().to_ascii(), "_dnslink.site.example.");
}
