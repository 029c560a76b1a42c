//! The data of publications: the digests of a file's blocks, or the blocks of a folder. It comes in pieces of 64 KiB, so that
//! each command does bounded work, and goes in the same way.
//!
//! The content of a file is not here, so its digests are not checked. Gateways compare content with them before they give it
//! out, and somebody who lies publishes something that nobody can read. The blocks of folders are here, and each must have the
//! digest by which the index finds it. The index has the blocks of each publisher apart, so nobody can hide those of another
//! one behind thousands of lies.

use bytes::{Bytes, BytesMut};
use dfs_proto::v1;
use dfs_types::limits::{DIGEST_BYTES, PUBLISHED_PAGE_BYTES};
use dfs_types::{ErrorCode, PrincipalId};
use sha2::{Digest as _, Sha256};

use super::published::is_complete;
use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault, refuse};
use crate::rows::published::{
    PublishedBlocks, PublishedPages, blocks_in, fingerprint, listed_by, publisher_number,
};
use crate::rows::{self, Kind, RowError};

const PAGE_BYTES: u64 = PUBLISHED_PAGE_BYTES as u64;
/// The index rows of so many blocks are as much work as one reference of a chunk, and so is the reading of so many bytes.
const BLOCKS_PER_REFERENCE: usize = 8;
const BYTES_PER_REFERENCE: usize = 4096;

/// Adds the next piece. A piece that is there already changes nothing. The caller writes the row.
pub(crate) fn append(
    ctx: &mut Ctx<'_>,
    publication: u64,
    row: &mut v1::PublicationRow,
    offset: u64,
    data: &Bytes,
    blocks: &[v1::BlockPlace],
) -> Result<(), Fault> {
    let end = offset.saturating_add(data.len() as u64);
    if end <= row.stored_bytes {
        return Ok(());
    }
    if offset != row.stored_bytes {
        let message = format!("the data goes on at byte {}, not at {offset}", row.stored_bytes);
        return refuse(ErrorCode::FailedPrecondition, message);
    }
    let wanted = (row.data_bytes - offset).min(PAGE_BYTES);
    if data.len() as u64 != wanted {
        let message = format!("the next piece of the data has {wanted} bytes, not {}", data.len());
        return refuse(ErrorCode::InvalidArgument, message);
    }
    let blocks = match row.folder {
        true => blocks_that_end(ctx, publication, row, data, blocks)?,
        false if blocks.is_empty() => Vec::new(),
        false => return refuse(ErrorCode::InvalidArgument, "only folders name their blocks"),
    };
    row.stored_bytes = end;
    let number = (offset / PAGE_BYTES) as u32;
    // Somebody else can go on with a file. Nobody may lie in the name of the one who has begun.
    let publisher = if row.folder { PrincipalId::from_slice(&row.principal_id)? } else { ctx.caller };
    let publisher = publisher_number(publisher);
    let page = v1::PublishedPageRow { data: data.clone(), folder: row.folder, blocks, publisher };
    for place in blocks_in(number, &page) {
        let key = (place.fingerprint, publication, place.offset);
        ctx.put::<PublishedBlocks>(&key, &v1::PublishedBlockRow { length: place.length });
    }
    ctx.put::<PublishedPages>(&(publication, number), &page);
    if is_complete(row) && !has_root(ctx, publication, row, &page)? {
        return refuse(ErrorCode::InvalidArgument, "the data does not have the root, or not at its end");
    }
    Ok(())
}

/// The digests of a file end with that of the root. The blocks of a folder can come in any order.
fn has_root(
    ctx: &Ctx<'_>,
    publication: u64,
    row: &v1::PublicationRow,
    last: &v1::PublishedPageRow,
) -> Result<bool, RowError> {
    if !row.folder {
        return Ok(last.data.ends_with(&row.root));
    }
    let root = <[u8; DIGEST_BYTES]>::try_from(row.root.as_ref())
        .map_err(|_| RowError::inconsistent(Kind::Publication, "no digest"))?;
    let listed = listed_by(fingerprint(&root), last.publisher);
    Ok(rows::first::<PublishedBlocks>(ctx.kv(), &(listed, publication))?.is_some())
}

fn end_of(block: &v1::BlockPlace) -> u64 {
    block.offset + u64::from(block.length)
}

/// The blocks of a folder that end in the next piece, as the index knows them. `begun` are those that begin there. None begins
/// inside of another one, so at most one goes on behind the piece.
fn blocks_that_end(
    ctx: &Ctx<'_>,
    publication: u64,
    row: &mut v1::PublicationRow,
    piece: &[u8],
    begun: &[v1::BlockPlace],
) -> Result<Vec<v1::BlockPlace>, Fault> {
    let (offset, end) = (row.stored_bytes, row.stored_bytes + piece.len() as u64);
    let mut blocks: Vec<v1::BlockPlace> = row.open_block.take().into_iter().collect();
    let mut next = blocks.last().map_or(offset, end_of);
    for block in begun {
        if !(next..end).contains(&block.offset) || end_of(block) > row.data_bytes {
            let message =
                "a block does not begin in this piece behind the one before, or ends behind the data";
            return refuse(ErrorCode::InvalidArgument, message);
        }
        next = end_of(block);
        blocks.push(*block);
    }
    if next > end {
        row.open_block = blocks.pop();
    }
    for block in &mut blocks {
        let mut hash = Sha256::new();
        if block.offset < offset {
            let before = (offset - block.offset) as usize;
            hash.update(published_data(ctx.kv(), publication, block.offset, before)?);
        }
        let start = block.offset.saturating_sub(offset) as usize;
        hash.update(&piece[start..(end_of(block) - offset) as usize]);
        let digest: [u8; DIGEST_BYTES] = hash.finalize().into();
        if !digest.starts_with(&block.fingerprint.to_be_bytes()) {
            let message = format!("the block at byte {} has another digest", block.offset);
            return refuse(ErrorCode::InvalidArgument, message);
        }
        block.fingerprint = fingerprint(&digest);
    }
    Ok(blocks)
}

/// A part of the data of a publication. It is shorter at the end of the data.
pub fn published_data(
    kv: &dyn KvRead,
    publication: u64,
    offset: u64,
    length: usize,
) -> Result<Bytes, RowError> {
    let mut data = BytesMut::with_capacity(length);
    while data.len() < length {
        let at = offset + data.len() as u64;
        let page = rows::get::<PublishedPages>(kv, &(publication, (at / PAGE_BYTES) as u32))?;
        let page = page.unwrap_or_default().data;
        let rest = page.get((at % PAGE_BYTES) as usize..).unwrap_or_default();
        if rest.is_empty() {
            break;
        }
        data.extend_from_slice(&rest[..rest.len().min(length - data.len())]);
    }
    Ok(data.freeze())
}

/// Deletes one piece of the data of a publication that has ended. Returns how much work that was, and the row if there is
/// more.
pub(crate) fn drop_piece(
    ctx: &mut Ctx<'_>,
    mut row: v1::DroppingRow,
) -> Result<(usize, Option<v1::DroppingRow>), RowError> {
    let id = <[u8; 8]>::try_from(row.id.as_ref())
        .map_err(|_| RowError::inconsistent(Kind::Dropping, "no id of a publication"))?;
    let publication = u64::from_be_bytes(id);
    // The row counts the pieces. A search for the first one would walk over all that were deleted before.
    let key = (publication, row.next);
    let Some(page) = ctx.get::<PublishedPages>(&key)? else { return Ok((0, None)) };
    let places = blocks_in(row.next, &page);
    for place in &places {
        ctx.delete::<PublishedBlocks>(&(place.fingerprint, publication, place.offset));
    }
    ctx.delete::<PublishedPages>(&key);
    row.next += 1;
    let more = rows::exists::<PublishedPages>(ctx.kv(), &(publication, row.next))?;
    let work = places.len().div_ceil(BLOCKS_PER_REFERENCE) + page.data.len() / BYTES_PER_REFERENCE;
    Ok((work, more.then_some(row)))
}
