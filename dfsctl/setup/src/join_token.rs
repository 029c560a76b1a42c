//! A join token as people copy it: where the cluster is, how to recognize it, and the secret (docs/reference/formats.md).

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use dfs_client::v1::{self, ServerRole};
use dfs_types::{ClusterId, Secret};
use transport::PublicKey;
use zeroize::Zeroizing;

use crate::CliError;

const PREFIX: &str = "dfsjoin1_";
const CHECKSUM_BYTES: usize = 4;
/// In the gateway's byte, of which older releases only ask whether it is 0.
const PORTS_OF_SERVE: u8 = 2;
pub(crate) const MAX_TEXT_BYTES: usize = 16 << 10;

/// Not `Debug`: it holds the secret.
pub(crate) struct JoinToken {
    pub cluster: ClusterId,
    /// The pin: the joiner speaks only to a metadata server whose certificate this key has signed.
    pub root_key: PublicKey,
    pub secret: Secret<32>,
    /// Host and roles, for the joiner's checks of its own machine. The cluster goes by its row alone.
    pub offer: v1::JoinOffer,
    pub metadata: Vec<String>,
    /// The cluster began as `dfsctl serve`, so a gateway gets its console and its port for share links.
    pub has_ports_of_serve: bool,
}

impl JoinToken {
    pub fn secret_hash(&self) -> [u8; 32] {
        chunk_format::join::secret_hash(self.secret.expose())
    }

    pub fn id(&self) -> String {
        dfs_types::ids::hex(&dfs_proto::join::token_id(&self.secret_hash()))
    }

    pub fn roles(&self) -> Vec<ServerRole> {
        ServerRole::ALL.into_iter().filter(|role| self.offer.allowance(*role) > 0).collect()
    }

    pub fn text(&self) -> String {
        let offer = &self.offer;
        let mut bytes =
            Zeroizing::new([&self.cluster.0[..], &self.root_key.0, self.secret.expose()].concat());
        bytes.extend((offer.metadata_port as u16).to_be_bytes());
        let ports = if offer.gateway && self.has_ports_of_serve { PORTS_OF_SERVE } else { 0 };
        bytes.extend([u8::from(offer.gateway) | ports, offer.disks as u8]);
        bytes.extend(format!("{},{}", offer.host, self.metadata.join(",")).bytes());
        let checksum = blake3::hash(&bytes);
        bytes.extend(&checksum.as_bytes()[..CHECKSUM_BYTES]);
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(&*bytes))
    }

    /// Also takes a token in quotes, one that a mail program has wrapped, and the whole join line. No error quotes the text.
    pub fn parse(text: &str) -> Result<Self, CliError> {
        let hint = "copy all of it from `dfsctl cluster init` or `dfsctl cluster token create`";
        let refuse = |why: &str| CliError::usage(why).with_hint(hint);
        let (_, rest) = text
            .split_once(PREFIX)
            .filter(|_| text.len() <= MAX_TEXT_BYTES)
            .ok_or_else(|| refuse("this is not a join token"))?;
        if rest.contains(PREFIX) {
            return Err(CliError::usage("there are several join tokens: give only that of this machine"));
        }
        let mut digits = Zeroizing::new(String::new());
        let mut pieces = rest
            .split(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c))
            .filter(|piece| !piece.is_empty());
        let found = pieces.find_map(|piece| {
            digits.push_str(piece);
            Self::decode(&Zeroizing::new(URL_SAFE_NO_PAD.decode(&*digits).ok()?))
        });
        found.ok_or_else(|| refuse("the join token is cut off or mistyped"))
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (bytes, checksum) = bytes.split_last_chunk::<CHECKSUM_BYTES>()?;
        blake3::hash(bytes).as_bytes().starts_with(checksum).then_some(())?;
        let (cluster, rest) = bytes.split_first_chunk()?;
        let (root_key, rest) = rest.split_first_chunk()?;
        let (secret, rest) = rest.split_first_chunk()?;
        let (&[high, low, gateway, disks], rest) = rest.split_first_chunk()?;
        let (host, metadata) = std::str::from_utf8(rest).ok()?.split_once(',')?;
        let offer = v1::JoinOffer {
            host: host.to_owned(),
            metadata_port: u16::from_be_bytes([high, low]).into(),
            gateway: gateway != 0,
            disks: disks.into(),
            ..Default::default()
        };
        let metadata = metadata.split(',').map(str::to_owned).collect();
        Some(Self {
            cluster: ClusterId(*cluster),
            root_key: PublicKey(*root_key),
            secret: Secret::new(*secret),
            offer,
            metadata,
            has_ports_of_serve: gateway & PORTS_OF_SERVE != 0,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token() -> JoinToken {
        JoinToken {
            cluster: ClusterId([1; 16]),
            root_key: PublicKey([4; 65]),
            secret: Secret::new([0xfb; 32]),
            offer: v1::JoinOffer {
                host: "fd00::2".into(),
                metadata_port: 8080,
                disks: 3,
                ..Default::default()
            },
            metadata: vec!["a.example:8080".into(), "[fd00::1]:8080".into()],
            has_ports_of_serve: false,
        }
    }

    #[test]
    fn a_token_is_read_however_it_was_pasted() {
        let text = token().text();
        let wrapped = format!("> {}\r\n> {}\r\n> {}\r\n", &text[..70], &text[70..140], &text[140..]);
        for pasted in [
            text.clone(),
            wrapped,
            format!("\u{feff}“{text}”\u{a0}\n"),
            format!("sudo dfsctl join {text} --disk /a"),
        ] {
            let read = JoinToken::parse(&pasted).unwrap();
            assert_eq!(
                (read.text(), read.offer, read.metadata),
                (text.clone(), token().offer, token().metadata)
            );
        }
    }

    #[test]
    fn a_damaged_token_is_refused_and_not_quoted() {
        let text = token().text();
        for at in 0..text.len() {
            let other = if &text[at..=at] == "A" { "B" } else { "A" };
            for damaged in [text[..at].to_owned(), format!("{}{other}{}", &text[..at], &text[at + 1..])] {
                let error = JoinToken::parse(&damaged).err().unwrap();
                assert!(!error.to_string().contains(&text[120..140]));
            }
        }
        assert!(JoinToken::parse(&format!("{text}\n{text}")).err().unwrap().message.contains("several"));
    }
}
