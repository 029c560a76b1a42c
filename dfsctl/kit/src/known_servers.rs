//! Which metadata server answered the last command, and where the others are. Each dfsctl is a new process. Without this
//! file every command would ask the first server of the configuration first, and wait for it even if it has hung for an
//! hour. And after all servers of the configuration were replaced, no command would find the cluster.
//!
//! The file has an address in each line, and is in the user's state folder. The first one is that of the server that
//! answered, the others are of members that the configuration does not name. Nothing depends on the file: if it is missing,
//! old, damaged or cannot be written, the servers are asked in the order of the configuration. Whatever stands in it, only a
//! server with a certificate of the cluster is believed.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use dfs_client::{Client, Config, config};
use dfs_types::limits::MAX_ADDRESS_BYTES;

/// More is not read.
const MOST_LINES: usize = 33;
const MOST_BYTES: u64 = (MOST_LINES * (MAX_ADDRESS_BYTES + 1)) as u64;

/// What the file said when the command began.
pub struct KnownServers {
    file: Option<PathBuf>,
    before: String,
}

impl KnownServers {
    /// Reads the file and tells the client of it.
    pub fn tell(config: &mut Config) -> Self {
        let file = config::state_dir().map(|dir| dir.join("last-server").join(config.cluster_id.to_string()));
        let before = file.as_deref().and_then(read).unwrap_or_default();
        let mut lines = before.lines().map(str::to_owned);
        config.first_server = lines.next();
        config.members = lines.take(MOST_LINES - 1).collect();
        // A recovery kit names the members of the day on which it was made. This machine's file follows them.
        let local = Config::from_file(crate::machine_config::keyless_file()).ok();
        let local = local.filter(|local| local.cluster_id == config.cluster_id);
        for address in local.into_iter().flat_map(|local| local.metadata) {
            if !config.members.contains(&address) {
                config.members.push(address);
            }
        }
        Self { file, before }
    }

    /// Writes down what the client knows now, if that is something new.
    pub fn keep(&self, client: &Client) {
        let (Some(file), Some(last)) = (&self.file, client.last_server()) else { return };
        let configured = &client.config().metadata;
        let text = text(&last, &client.metadata_servers(), configured);
        let is_plain = configured.first() == Some(&text);
        if text == self.before || (self.before.is_empty() && is_plain) {
            return;
        }
        // Not being able to write costs the next command some time, and is no reason to bother anybody.
        if let Some(folder) = file.parent() {
            let _ = std::fs::create_dir_all(folder);
        }
        let _ = std::fs::write(file, text);
    }
}

fn read(file: &Path) -> Option<String> {
    let mut text = String::new();
    std::fs::File::open(file).ok()?.take(MOST_BYTES).read_to_string(&mut text).ok()?;
    Some(text)
}

/// The members always have the same order. Otherwise each command would write the file again.
fn text(last: &str, known: &[String], configured: &[String]) -> String {
    let mut others: Vec<&str> =
        known.iter().filter(|address| !configured.contains(address)).map(String::as_str).collect();
    others.sort_unstable();
    others.insert(0, last);
    others.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_names_the_last_server_and_members_that_the_configuration_does_not() {
        let owned = |addresses: &[&str]| addresses.iter().map(|one| (*one).to_owned()).collect::<Vec<_>>();
        let configured = owned(&["a:1", "b:1"]);
        assert_eq!(text("b:1", &owned(&["b:1", "a:1"]), &configured), "b:1");
        assert_eq!(text("d:1", &owned(&["d:1", "a:1", "b:1", "c:1"]), &configured), "d:1\nc:1\nd:1");
    }
}
