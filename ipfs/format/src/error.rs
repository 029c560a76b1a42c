//! The reasons why something is refused.

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FormatError {
    // CIDs and addresses.
    #[error("this is not a CID")]
    NotACid,
    #[error("this CID was written in lower case, which cannot be undone: use the CID that begins with `b`")]
    CidInLowerCase,
    #[error("this is not an address of IPFS, such as ipfs://CID/path")]
    NotAnAddress,
    #[error("this address has a name that must be resolved first, and no CID")]
    AddressHasName,

    // Blocks.
    #[error("a block has at most 2 MiB")]
    BlockTooLarge,
    #[error("the block is damaged: {0}")]
    Damaged(&'static str),
    #[error("blocks with the codec {0:#x} are not understood")]
    UnknownCodec(u64),

    // Folders that are written.
    #[error("a name in a folder has 1 to 4,096 bytes, has no `/` and no zero byte, and is not `.` or `..`")]
    BadName,
    #[error("a folder has two entries with the same name")]
    SameName,
    #[error("a folder has names that differ, but have the same hash, and such a folder cannot be written")]
    SameHash,

    // CAR files.
    #[error("this is not a CAR file of version 1")]
    NotACar,
    #[error("the CAR file is damaged: {0}")]
    CarDamaged(&'static str),
    #[error("the CAR file ends in the middle of a block")]
    CarCutOff,
}
