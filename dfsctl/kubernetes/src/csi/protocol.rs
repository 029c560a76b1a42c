//! Between the node driver and the mounter. A connection carries one byte, with a descriptor for `Start`, then a request and
//! its response in JSON. A mounter runs until its node is drained, so a driver must understand those of older releases.

use std::io::{self, IoSlice, IoSliceMut, Read as _, Write as _};
use std::mem::MaybeUninit;
use std::net::Shutdown;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tonic::{Code, Status};

use super::volume::Volume;

pub(super) const SOCKET: &str = "mounter.sock";
/// The kubelet waits for two minutes.
const DEADLINE: Duration = Duration::from_secs(110);
const MAX_MESSAGE_BYTES: u64 = 1 << 20;

/// Not `Debug`: it holds a key.
#[derive(Serialize, Deserialize)]
pub(super) struct MounterRequest {
    pub target: String,
    pub operation: MounterOperation,
}

#[derive(Serialize, Deserialize)]
pub(super) enum MounterOperation {
    Inspect,
    /// Returns when the mount serves. Without a key it takes the stored one.
    Start {
        volume: Volume,
        api_key: Option<String>,
    },
    /// Lets the process commit and end. If nothing is left in the spool, the mount is forgotten.
    Stop,
}

/// After the operation.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct MountStatus {
    pub volume: Option<Volume>,
    pub is_running: bool,
    /// What is in the spool of a mount that does not run, as a sentence.
    pub uncommitted: Option<String>,
}

/// The error is a gRPC code and its message.
type MounterResponse = Result<MountStatus, (i32, String)>;

/// The name of a mount in logs, and of its folder. A target path has the pod's UID.
pub(super) fn mount_id(target: &str) -> String {
    blake3::hash(target.as_bytes()).to_hex().chars().take(24).collect()
}

pub(super) fn call(
    socket: &Path,
    request: &MounterRequest,
    device: Option<OwnedFd>,
) -> Result<MountStatus, Status> {
    let response = exchange(socket, request, device).map_err(|error| {
        Status::unavailable(format!("the pod csi-mounter of this node does not respond: {error}"))
    })?;
    response.map_err(|(code, message)| Status::new(Code::from_i32(code), message))
}

fn exchange(socket: &Path, request: &MounterRequest, device: Option<OwnedFd>) -> io::Result<MounterResponse> {
    let stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(DEADLINE))?;
    send_descriptor(&stream, device.as_ref().map(|device| device.as_fd()))?;
    // With a second descriptor open, callers of a mount whose process has died would hang, and get no error.
    drop(device);
    write(&stream, request)?;
    read(&stream)
}

/// Serves one connection.
pub(super) fn respond(
    stream: &UnixStream,
    handler: impl FnOnce(MounterRequest, Option<OwnedFd>) -> Result<MountStatus, Status>,
) -> io::Result<()> {
    stream.set_read_timeout(Some(DEADLINE))?;
    let device = receive_descriptor(stream)?;
    let response: MounterResponse =
        handler(read(stream)?, device).map_err(|status| (status.code() as i32, status.message().to_owned()));
    write(stream, &response)
}

fn send_descriptor(stream: &UnixStream, device: Option<BorrowedFd<'_>>) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if device.is_some() {
        control.push(SendAncillaryMessage::ScmRights(device.as_slice()));
    }
    rustix::net::sendmsg(stream, &[IoSlice::new(b"1")], &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

fn receive_descriptor(stream: &UnixStream) -> io::Result<Option<OwnedFd>> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut byte = [0];
    rustix::net::recvmsg(stream, &mut [IoSliceMut::new(&mut byte)], &mut control, RecvFlags::CMSG_CLOEXEC)?;
    let mut device = None;
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(mut descriptors) = message {
            device = descriptors.next();
        }
    }
    Ok(device)
}

fn write(mut stream: &UnixStream, message: &impl Serialize) -> io::Result<()> {
    stream.write_all(&serde_json::to_vec(message)?)?;
    stream.shutdown(Shutdown::Write)
}

fn read<T: DeserializeOwned>(stream: &UnixStream) -> io::Result<T> {
    let mut bytes = Vec::new();
    stream.take(MAX_MESSAGE_BYTES).read_to_end(&mut bytes)?;
    Ok(serde_json::from_slice(&bytes)?)
}
