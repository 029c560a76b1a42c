//! For `--check-config`: whether ports could be opened and files made. Nothing is changed, and a server that runs with the same
//! settings is neither disturbed nor a reason to fail.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _, UdpSocket};
use std::path::Path;

use dfs_types::{DfsError, ErrorCode};
use rustix::fs::{Access, access};

/// Each is the name of a setting with its value.
///
/// # Errors
/// `invalid_argument` if one is no address of this machine, or two need the same port.
pub fn ports(settings: &[(&str, Option<&str>)]) -> Result<(), DfsError> {
    let mut taken: Vec<(&str, SocketAddr)> = Vec::new();
    for (name, text) in settings.iter().filter_map(|(name, text)| Some((*name, (*text)?))) {
        let wrong =
            |why: String| DfsError::new(ErrorCode::InvalidArgument, format!("{name}: {text:?} {why}"));
        let mut resolved =
            text.to_socket_addrs().map_err(|error| wrong(format!("is not HOST:PORT: {error}")))?;
        let address = resolved.find(|address| is_local(*address));
        let address =
            address.ok_or_else(|| wrong("is no address of this machine; 0.0.0.0 stands for all".into()))?;
        if let Some((other, _)) = taken.iter().find(|(_, other)| collide(address, *other)) {
            return Err(wrong(format!("has the same port as {other}")));
        }
        taken.push((name, address));
    }
    Ok(())
}

fn is_local(mut address: SocketAddr) -> bool {
    address.set_port(0);
    !UdpSocket::bind(address).is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
}

fn collide(a: SocketAddr, b: SocketAddr) -> bool {
    let has_wildcard = a.is_ipv4() == b.is_ipv4() && (a.ip().is_unspecified() || b.ip().is_unspecified());
    a.port() != 0 && a.port() == b.port() && (a == b || has_wildcard)
}

/// Whether `path` can be written, or made with its missing parents.
pub fn writable(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let is_missing =
        |path: &Path| path.symlink_metadata().is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
    let nearest = path.ancestors().find(|path| !is_missing(path)).unwrap_or(&path);
    Ok(access(nearest, Access::WRITE_OK)?)
}
